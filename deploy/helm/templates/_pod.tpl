{{/* The pod template of the StatefulSet. */}}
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
