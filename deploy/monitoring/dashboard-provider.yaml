# Adds the dashboard to the Grafana in deploy/compose.yaml. A home page that is only a file reports an unknown UID at each refresh.
apiVersion: 1
providers:
  - name: fencepost
    type: file
    options:
      path: /monitoring
