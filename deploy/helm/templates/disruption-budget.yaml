apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "fencepost.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "fencepost.labels" . | nindent 6 }}
