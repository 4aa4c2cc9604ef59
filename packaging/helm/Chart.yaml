apiVersion: v2
name: keychaindb
description: A strongly consistent key-value store with etcd's API
type: application
version: 0.8.0
appVersion: 0.8.0
# The sleep action of preStop.
kubeVersion: ">=1.30.0-0"
