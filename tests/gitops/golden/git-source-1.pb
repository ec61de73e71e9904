âD‰	
g1(2s1:shopB
ubt"p*f0J
tuk"h*A=b2s:
abR
na1"i*gX`jz
(1111111111111111111111111111111111111111refs/heads/mainAdd web 2m:rBriskJ+ service shop_webPXb
shop_webhj|
(1111111111111111111111111111111111111111refs/heads/mainAdd web (2m:rBriskJ+ service shop_webPXb
shop_webhj|
(1111111111111111111111111111111111111111refs/heads/mainAdd web (2m:rBriskJ+ service shop_webPXb
shop_webhj|
(1111111111111111111111111111111111111111refs/heads/mainAdd web (2m:rBriskJ+ service shop_webPXb
shop_webhj|
(1111111111111111111111111111111111111111refs/heads/mainAdd web (2m:rBriskJ+ service shop_webPXb
shop_webhj|
(1111111111111111111111111111111111111111refs/heads/mainAdd web (2m:rBriskJ+ service shop_webPXb
shop_webhj|
(1111111111111111111111111111111111111111refs/heads/mainAdd web (2m:rBriskJ+ service shop_webPXb
shop_webhj|
(1111111111111111111111111111111111111111refs/heads/mainAdd web (2m:rBriskJ+ service shop_webPXb
shop_webhrezr€Šrisk’
apps/Deployment/shop/webš/Service/shop/old