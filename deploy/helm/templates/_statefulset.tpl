{{/* The spec of the StatefulSet, without `replicas`. */}}
{{- define "fencepost.statefulSetSpec" -}}
serviceName: {{ quote .Release.Name }}
ordinals:
  start: 1
# The nodes form the cluster when all of them run.
podManagementPolicy: Parallel
# With RollingUpdate, the next pod restarts when the previous one is ready.
updateStrategy:
  type: {{ include "fencepost.updateStrategy" . }}
selector:
  matchLabels:
    app: {{ include "fencepost.app" . | quote }}
template:
  {{- include "fencepost.pod" . | nindent 2 }}
volumeClaimTemplates:
  - metadata:
      name: data
    spec:
      accessModes: [{{ .Values.storage.accessMode }}]
      {{- with .Values.storage.className }}
      storageClassName: {{ quote . }}
      {{- end }}
      resources:
        requests:
          storage: {{ quote .Values.storage.size }}
{{- end }}

{{/* Its pod template. */}}
{{- define "fencepost.pod" -}}
metadata:
  labels:
    {{- include "fencepost.labels" . | nindent 4 }}
  {{- with .Values.podAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  automountServiceAccountToken: false
  # Otherwise Kubernetes sets variables such as FENCEPOST_PORT, because of the name of a service.
  enableServiceLinks: false
  terminationGracePeriodSeconds: 30
  affinity:
    podAntiAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: {{ quote .Values.topologyKey }}
          labelSelector:
            {{- include "fencepost.selector" . | nindent 12 }}
  {{- with .Values.nodeSelector }}
  nodeSelector:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.tolerations }}
  tolerations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.priorityClassName }}
  priorityClassName: {{ quote . }}
  {{- end }}
  {{- with .Values.imagePullSecrets }}
  imagePullSecrets:
    {{- range . }}
    - name: {{ quote . }}
    {{- end }}
  {{- end }}
  securityContext:
    runAsNonRoot: true
    runAsUser: 10001
    runAsGroup: 10001
    fsGroup: 10001
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile:
      type: RuntimeDefault
  containers:
    - name: fencepost
      image: {{ quote .Values.image }}
      command: [fencepost, serve]
      env:
        {{- include "fencepost.env" . | nindent 8 }}
      ports:
        - name: clients
          containerPort: 7100
        - name: peers
          containerPort: 7200
        - name: http
          containerPort: 7300
      # A node that cannot continue exits, so it needs no liveness probe.
      readinessProbe:
        httpGet:
          path: /readyz
          port: http
          scheme: HTTPS
        periodSeconds: 2
        timeoutSeconds: 2
      resources:
        {{- toYaml .Values.resources | nindent 8 }}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop: [ALL]
      volumeMounts:
        - name: data
          mountPath: /data
        - name: tls
          mountPath: /tls
          readOnly: true
        - name: access
          mountPath: /access
          readOnly: true
  volumes:
    - name: tls
      secret:
        secretName: {{ include "fencepost.secretName" . }}
        defaultMode: 288 # 0440
    - name: access
      configMap:
        name: {{ .Release.Name }}-access
{{- end }}
