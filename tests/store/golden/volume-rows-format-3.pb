jZ
v1*
/srv/db"
device/srv/dbJn1à‚-.
/srv/db
s_db	/srv/db/aa==b s"one(jl

supersededê@ababababababababababababababababababababababababababababababababŠ-
ss_db"/data*t108jj
optionalê@ababababababababababababababababababababababababababababababababŠ-
ss_db"/data*t10@jj
strandedê@ababababababababababababababababababababababababababababababababŠ-
ss_db"/data*t10Hjl

disposableê@ababababababababababababababababababababababababababababababababŠ-
ss_db"/data*t10Pjg
emptyê@ababababababababababababababababababababababababababababababababŠ-
ss_db"/data*t10Xji
mountedê@ababababababababababababababababababababababababababababababababŠ-
ss_db"/data*t10`j
v2àj
v3à