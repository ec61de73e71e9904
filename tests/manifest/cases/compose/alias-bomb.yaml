a: &a [[x, x, x, x], [x, x, x, x], [x, x, x, x], [x, x, x, x], [x, x, x, x], [x, x, x, x], [x, x, x, x], [x, x, x, x], [x, x, x, x], [x, x, x, x]]
a2: &a2 [*a, *a, *a, *a, *a, *a, *a, *a, *a, *a]
b: &b [*a2, *a2, *a2, *a2, *a2, *a2, *a2, *a2, *a2, *a2]
c: &c [*b, *b, *b, *b, *b, *b, *b, *b, *b, *b]
d: &d [*c, *c, *c, *c, *c, *c, *c, *c, *c, *c]
e: &e [*d, *d, *d, *d, *d, *d, *d, *d, *d, *d]
services: {web: {image: hello:1, command: *e}}
