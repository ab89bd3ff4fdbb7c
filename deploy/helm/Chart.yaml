apiVersion: v2
name: fencepost
description: A distributed lock service with fencing tokens
version: 0.3.0
appVersion: 0.3.0
# For StatefulSets whose pods count from 1.
kubeVersion: ">=1.31.0-0"
