{{- with .Values.access -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $.Release.Name }}-access
  namespace: {{ $.Release.Namespace | quote }}
data:
  access.toml: {{ toJson . }}
{{- end }}
