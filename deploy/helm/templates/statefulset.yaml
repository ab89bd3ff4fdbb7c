{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- $nodes := dig "metadata" "annotations" "fencepost/nodes" (toString .Values.nodes) $installed }}
{{- if lt (int .Values.nodes) (int $nodes) }}
{{- fail (printf "nodes is %v, but the cluster has %s. Without these pods, it would still count their votes" .Values.nodes $nodes) }}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "fencepost.metadata" . | nindent 2 }}
  annotations:
    fencepost/nodes: {{ quote .Values.nodes }}
spec:
  serviceName: {{ quote .Release.Name }}
  replicas: {{ .Values.nodes }}
  ordinals:
    start: 1
  # The nodes form the cluster when all of them run.
  podManagementPolicy: Parallel
  # The next pod restarts when the previous one is ready.
  updateStrategy:
    type: RollingUpdate
  selector:
    matchLabels:
      {{- include "fencepost.labels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "fencepost.labels" . | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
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
                matchLabels:
                  {{- include "fencepost.labels" . | nindent 18 }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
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
            {{- include "fencepost.env" . | nindent 12 }}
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
            {{- toYaml .Values.resources | nindent 12 }}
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
