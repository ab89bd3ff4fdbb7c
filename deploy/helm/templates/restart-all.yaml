{{- /*
A node is not ready alone, so a rolling update never gets past its first pod if all are down. This hook has the name of the
StatefulSet. Helm deletes that to make room, and so its pods. It then deletes the hook, and the upgrade creates the StatefulSet
again. The claims stay. Unlike a job, this needs no image and no service account.
*/}}
{{- if include "fencepost.restartsAll" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "fencepost.metadata" . | nindent 2 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  replicas: 0
  {{- include "fencepost.statefulSetSpec" . | nindent 2 }}
{{- end }}
