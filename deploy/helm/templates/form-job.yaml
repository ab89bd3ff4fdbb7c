{{- /* This is no hook: Helm runs those only when the pods are ready, and Argo CD repeats them. */}}
{{- with include "fencepost.formSecret" . -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $.Release.Name }}-form
  namespace: {{ $.Release.Namespace | quote }}
spec:
  backoffLimit: 2
  template:
    metadata:
      labels:
        {{- include "fencepost.formLabels" $ | nindent 8 }}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- with $.Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $.Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $.Values.imagePullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
      securityContext:
        {{- include "fencepost.podSecurityContext" $ | trim | nindent 8 }}
      containers:
        - name: form
          image: {{ quote $.Values.image }}
          command: [fencepost, cluster, form]
          args:
            - --endpoints={{ include "fencepost.endpoints" $ }}
            - --ca=/tls/ca.crt
            - --cert=/tls/tls.crt
            - --key=/tls/tls.key
            - --wait=1h
            # A rollback to the first revision creates this Job again, perhaps while the volumes are missing.
            - --not-after={{ dateInZone "2006-01-02T15:04:05Z" (now | dateModify "1h") "UTC" }}
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: tls
              mountPath: /tls
              readOnly: true
      volumes:
        - name: tls
          secret:
            secretName: {{ quote . }}
            defaultMode: 288 # 0440
{{- end }}
