# A cluster of three nodes in Kubernetes 1.31 or newer, with TLS and access control. The file was checked against the
# schema of Kubernetes, but not tested in a cluster.
#
# deploy/README.md has the commands that create the image, the secret and the access file.
apiVersion: v1
kind: Namespace
metadata:
  name: locks
---
# Gives each node a DNS name: fencepost-1.fencepost.locks.svc
apiVersion: v1
kind: Service
metadata:
  name: fencepost
  namespace: locks
spec:
  clusterIP: None
  # Nodes must find each other before they are ready.
  publishNotReadyAddresses: true
  selector:
    app: fencepost
  ports:
    - name: clients
      port: 7100
    - name: peers
      port: 7200
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: fencepost
  namespace: locks
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app: fencepost
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: fencepost
  namespace: locks
spec:
  serviceName: fencepost
  replicas: 3
  # The number of a pod is the id of its node, and node ids start at 1.
  ordinals:
    start: 1
  # The nodes form the cluster when all of them run.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app: fencepost
  template:
    metadata:
      labels:
        app: fencepost
    spec:
      # Otherwise Kubernetes sets variables such as FENCEPOST_PORT, because of the name of the service.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app: fencepost
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: fencepost
          image: example.org/fencepost:0.1.1
          command: [fencepost, serve]
          env:
            - name: FENCEPOST_NODE_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            - name: FENCEPOST_DATA_DIR
              value: /data/node
            - name: FENCEPOST_ISSUER
              value: orders
            - name: FENCEPOST_LISTEN
              value: 0.0.0.0:7100
            - name: FENCEPOST_ADVERTISE
              value: fencepost-$(FENCEPOST_NODE_ID).fencepost.locks.svc:7100
            - name: FENCEPOST_PEER_LISTEN
              value: 0.0.0.0:7200
            - name: FENCEPOST_PEER_ADVERTISE
              value: fencepost-$(FENCEPOST_NODE_ID).fencepost.locks.svc:7200
            - name: FENCEPOST_PEERS
              value: 1=fencepost-1.fencepost.locks.svc:7200,2=fencepost-2.fencepost.locks.svc:7200,3=fencepost-3.fencepost.locks.svc:7200
            - name: FENCEPOST_HTTP_LISTEN
              value: 0.0.0.0:7300
            - name: FENCEPOST_TLS_CERT
              value: /tls/tls.crt
            - name: FENCEPOST_TLS_KEY
              value: /tls/tls.key
            - name: FENCEPOST_TLS_CA
              value: /tls/ca.crt
            - name: FENCEPOST_ACCESS_FILE
              value: /access/access.toml
          ports:
            - name: clients
              containerPort: 7100
            - name: peers
              containerPort: 7200
            - name: http
              containerPort: 7300
          # A node that cannot continue exits, so it needs no liveness probe. The next pod restarts when this one is ready.
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
              scheme: HTTPS
            periodSeconds: 2
            timeoutSeconds: 2
          resources:
            requests:
              cpu: 250m
              memory: 256Mi
            # For a snapshot of the largest possible state.
            limits:
              memory: 4Gi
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
            secretName: fencepost-node
            defaultMode: 0440
        - name: access
          configMap:
            name: fencepost-access
  # A local disk is fastest. A network file system does not work.
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOncePod]
        resources:
          requests:
            storage: 10Gi
