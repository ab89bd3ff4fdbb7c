{{- /*
Makes `helm rollback` from five nodes to three fail. A rollback renders no template, but it runs the hooks of its target. So a
cluster of five has an immutable ConfigMap, and a revision with three nodes must create one of the same name with other data.
The name is all that Helm's error shows of it.

That of five nodes is a hook, too: after a refusal, Helm 3 cannot roll back to a revision with an object that exists, but that
the refused revision lacks.
*/}}
{{- if include "fencepost.seesCluster" . }}
{{- $create := "before-hook-creation" }}
{{- $remove := "before-hook-creation,hook-succeeded" }}
{{- $requireAbsent := "hook-succeeded" }}
{{- $hooks := dict "pre-rollback" $requireAbsent "pre-install,pre-upgrade,post-delete" $remove }}
{{- if eq (int .Values.nodes) 5 }}
{{- $hooks = dict "pre-install,pre-upgrade,pre-rollback" $create "post-delete" $remove }}
{{- end }}
{{- range $events, $policy := $hooks }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $.Release.Name }}-cannot-shrink-see-helm-get-notes
  namespace: {{ $.Release.Namespace | quote }}
  annotations:
    helm.sh/hook: {{ $events }}
    helm.sh/hook-delete-policy: {{ $policy }}
immutable: true
data:
  nodes: {{ quote $.Values.nodes }}
{{- end }}
{{- end }}
