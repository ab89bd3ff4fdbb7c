{{- include "fencepost.checkSize" . }}
{{- include "fencepost.checkAppLabel" . }}
{{- include "fencepost.checkMajority" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "fencepost.metadata" . | nindent 2 }}
  annotations:
    fencepost/nodes: {{ quote .Values.nodes }}
    {{- if include "fencepost.seesCluster" . }}
    fencepost/pod-checksum: {{ include "fencepost.pod" . | sha256sum | quote }}
    {{- end }}
spec:
  replicas: {{ .Values.nodes }}
  {{- include "fencepost.statefulSetSpec" . | nindent 2 }}
