{{- /* The address of a service stays when its pod restarts, so a cached DNS answer is never outdated. */}}
{{- if .Values.stableAddresses }}
{{- range $index := until (int .Values.nodes) }}
{{- $pod := printf "%s-%d" $.Release.Name (add1 $index) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ quote $pod }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "fencepost.labels" $ | nindent 4 }}
spec:
  # Nodes must find each other before they are ready.
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ quote $pod }}
  ports:
    {{- include "fencepost.servicePorts" $ | nindent 4 }}
{{- end }}
{{- end }}
