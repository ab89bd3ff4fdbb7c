# A job that runs each night, in one pod at a time. docs/kubernetes.md creates its secret and its entry in the access file.
# docs/using-locks.md explains the options of `fencepost hold`.
# If the job migrates or writes to PostgreSQL, see docs/guards/login.md#a-migration-job-in-kubernetes.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: nightly-report
spec:
  schedule: "0 3 * * *"
  # In local time, this hour may not exist when summer time begins.
  timeZone: Etc/UTC
  # Kubernetes does not start a second job while the first one runs, but it may start a second pod for one job.
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      template:
        spec:
          restartPolicy: Never
          # The time between SIGTERM, which reaches the job, and SIGKILL.
          terminationGracePeriodSeconds: 60
          containers:
            - name: report
              # An image with the job and the program `fencepost`.
              image: example.org/nightly-report:1
              # `--at-most` ends a job that hangs, so make it longer than your job. With this TTL, the job outlasts an outage
              # of the cluster of three minutes. Keep the sum of both below the wait.
              command: [fencepost, hold, reports/nightly, --ttl, 5m, --wait, 1h, --at-most, 50m, --, ./run-report]
              env:
                - name: FENCEPOST_ENDPOINTS
                  value: fencepost-1.fencepost.locks.svc:7100,fencepost-2.fencepost.locks.svc:7100,fencepost-3.fencepost.locks.svc:7100
                # With this id, the job refuses a second cluster at the same names. The pod waits until the ConfigMap exists.
                - name: FENCEPOST_CLUSTER_ID
                  valueFrom:
                    configMapKeyRef: {name: fencepost-cluster, key: id}
                - name: FENCEPOST_CA
                  value: /tls/ca.crt
                - name: FENCEPOST_CERT
                  value: /tls/tls.crt
                - name: FENCEPOST_KEY
                  value: /tls/tls.key
              volumeMounts:
                - name: tls
                  mountPath: /tls
                  readOnly: true
          volumes:
            - name: tls
              secret:
                secretName: nightly-report
