apiVersion: v2
name: shop
description: A web tier and a database that use the features of common public charts.
version: 1.0.0
appVersion: "1"
kubeVersion: ">=1.25.0-0"
