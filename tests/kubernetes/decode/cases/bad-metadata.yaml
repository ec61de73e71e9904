apiVersion: v1
kind: ConfigMap
---
{apiVersion: v1, kind: ConfigMap, metadata: {generateName: a-}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: [a]}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: a, lables: {b: c}}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: a-name-that-is-much-too-long-for-the-swarm-as-it-has-its-namespace, labels: [a]}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: b, labels: {a: {b: c}}}, date: {a: b}}
---
{kind: ConfigMap, metadata: {name: c}}
---
{apiVersion: v1, metadata: {name: d}}
---
- a list
