{{/* The DNS name of the headless service. */}}
{{- define "fencepost.domain" -}}
{{ .Release.Name }}.{{ .Release.Namespace }}.svc
{{- end }}

{{/* What follows the name of a pod in its DNS name. */}}
{{- define "fencepost.podDomain" -}}
{{ if .Values.stableAddresses }}{{ .Release.Namespace }}.svc{{ else }}{{ include "fencepost.domain" . }}{{ end }}
{{- end }}

{{/* The DNS names of all pods, separated by spaces. */}}
{{- define "fencepost.hosts" -}}
{{- range $index := until (int .Values.nodes) }}
{{- if $index }} {{ end }}{{ $.Release.Name }}-{{ add1 $index }}.{{ include "fencepost.podDomain" $ }}
{{- end }}
{{- end }}

{{/* The client addresses of all pods, separated by commas. */}}
{{- define "fencepost.endpoints" -}}
{{ include "fencepost.hosts" . | replace " " ":7100," }}:7100
{{- end }}

{{/*
The secret of the Job that forms the cluster, if there is such a Job. For `helm template` and Argo CD, every run is an
installation, so they get none.
*/}}
{{- define "fencepost.formSecret" -}}
{{ if and .Release.IsInstall (include "fencepost.seesCluster" .) }}{{ (.Values.formJob | default dict).secretName }}{{ end }}
{{- end }}

{{/* The labels of that Job's pod. The service must not select it. */}}
{{- define "fencepost.formLabels" -}}
app.kubernetes.io/name: fencepost-form
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "fencepost.secretName" -}}
{{ .Values.tls.secretName | default (printf "%s-node" .Release.Name) | quote }}
{{- end }}

{{/* With --reuse-values, a release of an older chart has no such value. */}}
{{- define "fencepost.updateStrategy" -}}
{{ .Values.updateStrategy | default "RollingUpdate" }}
{{- end }}

{{/* The name of the ConfigMap of rollback-guard.yaml. Helm's error shows nothing else of it. */}}
{{- define "fencepost.guardName" -}}
{{ .Release.Name }}-cannot-shrink-see-kubernetes.md
{{- end }}

{{- define "fencepost.metadata" -}}
name: {{ .Release.Name | quote }}
namespace: {{ .Release.Namespace | quote }}
{{- end }}

{{/* The value of the label `app`, which is the selector of the StatefulSet and so can never change. */}}
{{- define "fencepost.app" -}}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- .Values.appLabel | default (dig "spec" "selector" "matchLabels" "app" .Release.Name $installed) }}
{{- end }}

{{/* The labels of the pods. */}}
{{- define "fencepost.labels" -}}
app: {{ include "fencepost.app" . | quote }}
app.kubernetes.io/name: fencepost
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/*
Selects the pods of this release and no others: Kubernetes labels each with its name. It always lists five, so
that it still covers all pods while their number changes.
*/}}
{{- define "fencepost.selector" -}}
matchExpressions:
  - key: statefulset.kubernetes.io/pod-name
    operator: In
    values: [{{ range $index := until 5 }}{{ if $index }}, {{ end }}{{ $.Release.Name }}-{{ add1 $index }}{{ end }}]
{{- end }}

{{- define "fencepost.servicePorts" -}}
- name: clients
  port: 7100
- name: peers
  port: 7200
- name: http
  port: 7300
{{- end }}

{{/* A value of the user for a variable. Kubernetes would expand $(NAME), and Helm would print a million as 1e+06. */}}
{{- define "fencepost.literal" -}}
{{ kindIs "string" . | ternary . (toJson .) | replace "$" "$$" | toJson }}
{{- end }}

{{/* The variables with the settings of a node. */}}
{{- define "fencepost.env" -}}
{{- $host := printf "$(POD_NAME).%s" (include "fencepost.podDomain" .) }}
{{- $listen := include "fencepost.listenAddress" . }}
{{- $peers := list }}
{{- range $index, $name := include "fencepost.hosts" . | splitList " " }}
{{- $peers = append $peers (printf "%d=%s:7200" (add1 $index) $name) }}
{{- end }}
{{- $fixed := dict
  "data_dir" "/data/node"
  "listen" (printf "%s:7100" $listen)
  "advertise" (printf "%s:7100" $host)
  "peer_listen" (printf "%s:7200" $listen)
  "peer_advertise" (printf "%s:7200" $host)
  "http_listen" (printf "%s:7300" $listen)
  "peers" (join "," $peers)
  "auto_replace" "true"
  "join" "true"
  "tls_cert" "/tls/tls.crt"
  "tls_key" "/tls/tls.key"
  "tls_ca" "/tls/ca.crt"
  "tls_peer_name" .Values.tls.peerName
  "access_file" "/access/access.toml"
-}}
- name: POD_NAME
  valueFrom:
    fieldRef:
      fieldPath: metadata.name
- name: FENCEPOST_ISSUER
  value: {{ include "fencepost.literal" .Values.issuer }}
{{- range $key, $value := $fixed }}
- name: FENCEPOST_{{ upper $key }}
  value: {{ quote $value }}
{{- end }}
{{- range $key, $value := .Values.settings }}
{{- if has $key (list "listen" "peer_listen" "http_listen") }}
{{- fail (printf "settings.%s cannot be set, because the ports are fixed. Use listenAddress for the address" $key) }}
{{- else if or (hasKey $fixed $key) (has $key (list "issuer" "node_id")) }}
{{- fail (printf "settings.%s cannot be set, because the chart decides it" $key) }}
{{- end }}
- name: FENCEPOST_{{ upper $key }}
  value: {{ include "fencepost.literal" $value }}
{{- end }}
{{- end }}

{{/* The text of a file of the chart. The argument is a list of the root context and the path. */}}
{{- define "fencepost.file" -}}
{{ (first .).Files.Get (last .) | required (printf "the chart lacks %s, because its link `monitoring` is broken, as in a clone on Windows. Replace the link with a copy of the directory deploy/monitoring" (last .)) }}
{{- end }}
