apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "fencepost.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    {{- include "fencepost.selector" . | nindent 4 }}
