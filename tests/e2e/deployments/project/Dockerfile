FROM test/shop-base:1
COPY app.py release.json /
