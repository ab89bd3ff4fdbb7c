{{- $names := list }}
{{- $addresses := list }}
{{- range .Values.tls.extraNames }}
  {{- if not $.Values.tls.certManager.issuerRef }}
    {{- fail (printf "tls.extraNames needs tls.certManager.issuerRef. Without cert-manager, give %s to `fencepost cert node` instead" .) }}
  {{- else if regexMatch "^([0-9]{1,3}([.][0-9]{1,3}){3}|([0-9a-fA-F]{0,4}:){2,7}[0-9a-fA-F]{0,4})$" . }}
    {{- $addresses = append $addresses . }}
  {{- else if regexMatch "^([*][.])?[A-Za-z0-9][-A-Za-z0-9]*([.][A-Za-z0-9][-A-Za-z0-9]*)*$" . }}
    {{- $names = append $names . }}
  {{- else }}
    {{- fail (printf "tls.extraNames has %q. Give a DNS name or an IP address, without a port" .) }}
  {{- end }}
{{- end }}
{{- with .Values.tls.certManager.issuerRef -}}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "fencepost.metadata" $ | nindent 2 }}
spec:
  secretName: {{ include "fencepost.secretName" $ }}
  issuerRef:
    {{- toYaml . | nindent 4 }}
  dnsNames:
    - {{ quote $.Values.tls.peerName }}
    - {{ include "fencepost.domain" $ }}
    {{- range include "fencepost.hosts" $ | splitList " " }}
    - {{ . }}
    {{- end }}
    # For `kubectl port-forward`.
    - localhost
    {{- range $names }}
    - {{ quote . }}
    {{- end }}
  {{- with $addresses }}
  ipAddresses: {{ toJson . }}
  {{- end }}
  usages: [digital signature, server auth, client auth]
  privateKey:
    algorithm: ECDSA
    encoding: PKCS8
    rotationPolicy: Always
{{- end }}
