j†
v1*	
data1(Jn1’
h1backup ì–ÿ¼1"n1(š•
m1v1otherdata1logs"n1*n208@è×•ÿ¼1H ï•ÿ¼1PÐß•ÿ¼1X¸ç•ÿ¼1`€€€€h€€€€pzs1‚the target node is downŠstart it’Unavailablešone¢two¢
n2twom1 (¢
n2twom1 (¢
n2twom1 (j†
v2*	
data2(Jn1’
h1backup ì–ÿ¼1"n1(š•
m1v2otherdata2logs"n1*n208@è×•ÿ¼1H ï•ÿ¼1PÐß•ÿ¼1X¸ç•ÿ¼1`€€€€h€€€€pzs1‚the target node is downŠstart it’Unavailablešone¢two¢
n2twom1 (¢
n2twom1 (¢
n2twom1 (j†
v3*	
data3(Jn1’
h1backup ì–ÿ¼1"n1(š•
m1v3otherdata3logs"n1*n208@è×•ÿ¼1H ï•ÿ¼1PÐß•ÿ¼1X¸ç•ÿ¼1`€€€€h€€€€pzs1‚the target node is downŠstart it’Unavailablešone¢two¢
n2twom1 (¢
n2twom1 (¢
n2twom1 (j†
v4*	
data4(Jn1’
h1backup ì–ÿ¼1"n1(š•
m1v4otherdata4logs"n1*n208@è×•ÿ¼1H ï•ÿ¼1PÐß•ÿ¼1X¸ç•ÿ¼1`€€€€h€€€€pzs1‚the target node is downŠstart it’Unavailablešone¢two¢
n2twom1 (¢
n2twom1 (¢
n2twom1 (j†
v5*	
data5(Jn1’
h1backup ì–ÿ¼1"n1(š•
m1v5otherdata5logs"n1*n208@è×•ÿ¼1H ï•ÿ¼1PÐß•ÿ¼1X¸ç•ÿ¼1`€€€€h€€€€pzs1‚the target node is downŠstart it’Unavailablešone¢two¢
n2twom1 (¢
n2twom1 (¢
n2twom1 (j†
v6*	
data6(Jn1’
h1backup ì–ÿ¼1"n1(š•
m1v6otherdata6logs"n1*n208@è×•ÿ¼1H ï•ÿ¼1PÐß•ÿ¼1X¸ç•ÿ¼1`€€€€h€€€€pzs1‚the target node is downŠstart it’Unavailablešone¢two¢
n2twom1 (¢
n2twom1 (¢
n2twom1 (j†
v7*	
data7(Jn1’
h1backup ì–ÿ¼1"n1(š•
m1v7otherdata7logs"n1*n208@è×•ÿ¼1H ï•ÿ¼1PÐß•ÿ¼1X¸ç•ÿ¼1`€€€€h€€€€pzs1‚the target node is downŠstart it’Unavailablešone¢two¢
n2twom1 (¢
n2twom1 (¢
n2twom1 (j†
v8*	
data8(Jn1’
h1backup ì–ÿ¼1"n1(š•
m1v8otherdata8logs"n1*n208@è×•ÿ¼1H ï•ÿ¼1PÐß•ÿ¼1X¸ç•ÿ¼1`€€€€h€€€€pzs1‚the target node is downŠstart it’Unavailablešone¢two¢
n2twom1 (¢
n2twom1 (¢
n2twom1 (