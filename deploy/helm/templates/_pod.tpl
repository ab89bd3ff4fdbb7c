{{/* The pod template of the StatefulSet. */}}
{{- define "fencepost.pod" -}}
metadata:
  labels:
    {{- include "fencepost.labels" . | nindent 4 }}
    {{- with include "fencepost.podLabels" . }}
    {{- nindent 4 . }}
    {{- end }}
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
    {{- include "fencepost.podSecurityContext" . | trim | nindent 4 }}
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

{{/* The user's labels. One that replaces a label of the chart or of Kubernetes would take the pods out of a selector. */}}
{{- define "fencepost.podLabels" -}}
{{- $reserved := include "fencepost.labels" . | fromYaml | keys }}
{{- $reserved = concat $reserved (list "statefulset.kubernetes.io/pod-name" "apps.kubernetes.io/pod-index" "controller-revision-hash") }}
{{- with .Values.podLabels }}
  {{- range $key, $_ := . }}
    {{- if has $key $reserved }}
      {{- fail (printf "podLabels cannot set %s, because the chart or Kubernetes selects the pods by it. Remove it%s" $key (eq $key "app" | ternary ", or use appLabel" "")) }}
    {{- else if not (regexMatch "^([a-z0-9]([-.a-z0-9]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-_.A-Za-z0-9]{0,61}[A-Za-z0-9])?$" $key) }}
      {{- fail (printf "podLabels has the key %q. Use NAME or DOMAIN/NAME, with at most 63 letters, digits and inner -_. in NAME" $key) }}
    {{- end }}
  {{- end }}
  {{- toYaml . }}
{{- end }}
{{- end }}

{{/*
The defaults are not in values.yaml, because --reuse-values ignores that file. Their text is that of older charts, so that
the checksum of an unchanged pod stays the same.
*/}}
{{- define "fencepost.podSecurityContext" -}}
{{- $own := .Values.podSecurityContext | default dict }}
{{- range $key, $value := $own }}
  {{- if kindIs "invalid" $value }}
    {{- fail (printf "podSecurityContext.%s is null. To leave out the user and the groups, use --set platformAssignsUser=true" $key) }}
  {{- end }}
{{- end }}
{{- if and (eq (dig "runAsUser" 10001 $own | int) 0) (dig "runAsNonRoot" true $own) }}
  {{- fail "podSecurityContext.runAsUser is 0, so no pod would start. Choose another user, or also set runAsNonRoot to false" }}
{{- end }}
{{- $defaults := list (list "runAsNonRoot" true) }}
{{- if not .Values.platformAssignsUser }}
  {{- $defaults = concat $defaults (list (list "runAsUser" 10001) (list "runAsGroup" 10001) (list "fsGroup" 10001)) }}
{{- end }}
{{- $defaults = concat $defaults (list (list "fsGroupChangePolicy" "OnRootMismatch") (list "seccompProfile" (dict "type" "RuntimeDefault"))) }}
{{- range $defaults }}
  {{- if not (hasKey $own (first .)) }}{{ dict (first .) (last .) | toYaml | nindent 0 }}{{ end }}
{{- end }}
{{- with $own }}{{ toYaml . | nindent 0 }}{{ end }}
{{- end }}
