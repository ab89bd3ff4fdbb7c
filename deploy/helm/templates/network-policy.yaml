{{- if .Values.networkPolicy.enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "fencepost.metadata" . | nindent 2 }}
spec:
  podSelector:
    {{- include "fencepost.selector" . | nindent 4 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: 7200
      from:
        - podSelector:
            {{- include "fencepost.selector" . | nindent 12 }}
    - ports:
        - port: 7100
      {{- with .Values.networkPolicy.clients }}
      from:
        {{- toYaml . | nindent 8 }}
        {{- if include "fencepost.formSecret" $ }}
        - podSelector:
            matchLabels:
              {{- include "fencepost.formLabels" $ | nindent 14 }}
        {{- end }}
      {{- end }}
    - ports:
        - port: 7300
      {{- with .Values.networkPolicy.monitoring }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
