{{- /*
Makes `helm rollback` from five nodes to three fail. A rollback renders no template, but it runs the hooks of its target. So a
cluster of five has an immutable ConfigMap, and a revision with three nodes must create one of the same name with other data.

That of five nodes is a hook, too: after a refusal, Helm 3 cannot roll back to a revision with an object that exists, but that
the refused revision lacks. Like the claims, it stays after `helm uninstall`. A second hook cannot delete it, because
kustomize, and so Flux, refuses two objects of the same name.
*/}}
{{- if include "fencepost.seesCluster" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "fencepost.guardName" . }}
  namespace: {{ .Release.Namespace | quote }}
  annotations:
    {{- if eq (int .Values.nodes) 5 }}
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation
    {{- else }}
    helm.sh/hook: pre-rollback
    helm.sh/hook-delete-policy: hook-succeeded
    {{- end }}
immutable: true
data:
  nodes: {{ quote .Values.nodes }}
{{- end }}
