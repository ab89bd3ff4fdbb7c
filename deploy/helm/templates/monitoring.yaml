{{- /* With --reuse-values, a release of an older chart has no such values. */}}
{{- $monitoring := .Values.monitoring | default dict }}
{{- if $monitoring.podMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "fencepost.metadata" . | nindent 2 }}
  labels: {{ $monitoring.labels | default dict | toJson }}
spec:
  selector:
    {{- include "fencepost.selector" . | nindent 4 }}
  podMetricsEndpoints:
    - port: http
      interval: 15s
      scheme: https
      tlsConfig:
        serverName: {{ quote .Values.tls.peerName }}
        ca:
          secret:
            name: {{ include "fencepost.secretName" . }}
            key: ca.crt
      relabelings:
        - action: replace
          targetLabel: fencepost_cluster
          replacement: {{ printf "%s/%s" .Release.Namespace .Release.Name | quote }}
        # The address of a pod changes at each restart.
        - action: replace
          targetLabel: instance
          sourceLabels: [__meta_kubernetes_pod_name]
{{- end }}
{{- if $monitoring.rules }}
{{- $docs := $monitoring.docsUrl | default "docs" | trimSuffix "/" }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "fencepost.metadata" . | nindent 2 }}
  labels: {{ $monitoring.labels | default dict | toJson }}
spec:
  {{- include "fencepost.file" (list . "monitoring/alerts.yaml") | replace "runbook_url: docs/" (printf "runbook_url: %s/" $docs) | nindent 2 }}
{{- end }}
{{- if $monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-dashboard
  namespace: {{ .Release.Namespace | quote }}
  labels:
    grafana_dashboard: "1"
data:
  fencepost.json: {{ include "fencepost.file" (list . "monitoring/dashboard.json") | toJson }}
{{- end }}
