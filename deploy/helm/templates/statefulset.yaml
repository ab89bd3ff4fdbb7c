{{- include "fencepost.checkSize" . }}
{{- include "fencepost.checkAppLabel" . }}
{{- include "fencepost.checkStableAddresses" . }}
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
  serviceName: {{ quote .Release.Name }}
  ordinals:
    start: 1
  # No pod is ready before the others run.
  podManagementPolicy: Parallel
  # With RollingUpdate, the next pod restarts when the previous one is ready.
  updateStrategy:
    type: {{ include "fencepost.updateStrategy" . }}
    {{- if include "fencepost.needsRestartOfAll" . }}
    # Without a partition, a deleted pod that the update has not reached returns with the old template.
    rollingUpdate:
      partition: 0
    {{- else if lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name | dig "spec" "updateStrategy" "rollingUpdate" dict }}
    # Helm 3 would keep a partition that a failed upgrade has set.
    rollingUpdate: null
    {{- end }}
  selector:
    matchLabels:
      app: {{ include "fencepost.app" . | quote }}
  template:
    {{- include "fencepost.pod" . | nindent 4 }}
  volumeClaimTemplates:
    - metadata:
        name: data
        {{- if .Values.stableAddresses }}
        annotations:
          fencepost/stable-addresses: "true"
        {{- end }}
      spec:
        accessModes: [{{ .Values.storage.accessMode }}]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ quote .Values.storage.size }}
