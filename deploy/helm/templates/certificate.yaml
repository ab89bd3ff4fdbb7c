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
  usages: [digital signature, server auth, client auth]
  privateKey:
    algorithm: ECDSA
    encoding: PKCS8
    rotationPolicy: Always
{{- end }}
