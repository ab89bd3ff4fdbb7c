# A cluster of three nodes in the namespace `locks`, with TLS and access control. Set the image and FENCEPOST_ISSUER.
# docs/kubernetes.md has the commands that create the secret and the access file. The pods of a new cluster become
# ready only after `fencepost cluster form`, so that pods with empty volumes cannot form a second cluster.
# Apply a change only while all pods are ready: Kubernetes restarts them even if that stops a majority.
#
# tools/render-chart generates this file from the chart in deploy/helm.
apiVersion: v1
kind: Namespace
metadata:
  name: locks
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: "fencepost"
  namespace: "locks"
spec:
  podSelector:
    matchExpressions:
      - key: statefulset.kubernetes.io/pod-name
        operator: In
        values: [fencepost-1, fencepost-2, fencepost-3, fencepost-4, fencepost-5]
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: 7200
      from:
        - podSelector:
            matchExpressions:
              - key: statefulset.kubernetes.io/pod-name
                operator: In
                values: [fencepost-1, fencepost-2, fencepost-3, fencepost-4, fencepost-5]
    - ports:
        - port: 7100
    - ports:
        - port: 7300
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: "fencepost"
  namespace: "locks"
spec:
  maxUnavailable: 1
  selector:
    matchExpressions:
      - key: statefulset.kubernetes.io/pod-name
        operator: In
        values: [fencepost-1, fencepost-2, fencepost-3, fencepost-4, fencepost-5]
---
# Gives each pod a DNS name.
apiVersion: v1
kind: Service
metadata:
  name: "fencepost"
  namespace: "locks"
  labels:
    app: "fencepost"
    app.kubernetes.io/name: fencepost
    app.kubernetes.io/instance: "fencepost"
spec:
  clusterIP: None
  # Nodes must find each other before they are ready.
  publishNotReadyAddresses: true
  # A service has no expressions, so it cannot select the pods by their names.
  selector:
    app: "fencepost"
    app.kubernetes.io/name: fencepost
    app.kubernetes.io/instance: "fencepost"
  ports:
    - name: clients
      port: 7100
    - name: peers
      port: 7200
    - name: http
      port: 7300
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: "fencepost"
  namespace: "locks"
  annotations:
    fencepost/nodes: "3"
spec:
  replicas: 3
  serviceName: "fencepost"
  ordinals:
    start: 1
  # No pod is ready before the others run.
  podManagementPolicy: Parallel
  # With RollingUpdate, the next pod restarts when the previous one is ready.
  updateStrategy:
    type: RollingUpdate
  selector:
    matchLabels:
      app: "fencepost"
  template:
    metadata:
      labels:
        app: "fencepost"
        app.kubernetes.io/name: fencepost
        app.kubernetes.io/instance: "fencepost"
    spec:
      automountServiceAccountToken: false
      # Otherwise Kubernetes sets variables such as FENCEPOST_PORT, because of the name of a service.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: "kubernetes.io/hostname"
              labelSelector:
                matchExpressions:
                  - key: statefulset.kubernetes.io/pod-name
                    operator: In
                    values: [fencepost-1, fencepost-2, fencepost-3, fencepost-4, fencepost-5]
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
          image: "example.org/fencepost:0.3.0"
          command: [fencepost, serve]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: FENCEPOST_ISSUER
              value: "orders"
            - name: FENCEPOST_ACCESS_FILE
              value: "/access/access.toml"
            - name: FENCEPOST_ADVERTISE
              value: "$(POD_NAME).fencepost.locks.svc:7100"
            - name: FENCEPOST_AUTO_REPLACE
              value: "true"
            - name: FENCEPOST_DATA_DIR
              value: "/data/node"
            - name: FENCEPOST_HTTP_LISTEN
              value: "0.0.0.0:7300"
            - name: FENCEPOST_JOIN
              value: "true"
            - name: FENCEPOST_LISTEN
              value: "0.0.0.0:7100"
            - name: FENCEPOST_PEER_ADVERTISE
              value: "$(POD_NAME).fencepost.locks.svc:7200"
            - name: FENCEPOST_PEER_LISTEN
              value: "0.0.0.0:7200"
            - name: FENCEPOST_PEERS
              value: "1=fencepost-1.fencepost.locks.svc:7200,2=fencepost-2.fencepost.locks.svc:7200,3=fencepost-3.fencepost.locks.svc:7200"
            - name: FENCEPOST_TLS_CA
              value: "/tls/ca.crt"
            - name: FENCEPOST_TLS_CERT
              value: "/tls/tls.crt"
            - name: FENCEPOST_TLS_KEY
              value: "/tls/tls.key"
            - name: FENCEPOST_TLS_PEER_NAME
              value: "node.fencepost.internal"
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
            limits:
              memory: 4Gi
            requests:
              cpu: 250m
              memory: 256Mi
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
            secretName: "fencepost-node"
            defaultMode: 288 # 0440
        - name: access
          configMap:
            name: fencepost-access
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOncePod]
        resources:
          requests:
            storage: "10Gi"
