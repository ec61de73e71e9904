j`
v1*
	shop_dataJn1¢
n2²	i3¸	àê	shop_dataðúi1‚	its node has other data²	
n1i2j
v2*
cacheàj
v3*	
spool@‚
j5
v4*	
claim(‚
#node.hostname==one"local(0