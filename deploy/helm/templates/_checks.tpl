{{/* Each of these refuses an installation or upgrade that would stop the cluster. Helm has then changed nothing. */}}

{{/* Only the claims still show the size after a rollback or `helm uninstall`. */}}
{{- define "fencepost.checkSize" -}}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- $nodes := dig "metadata" "annotations" "fencepost/nodes" (toString .Values.nodes) $installed }}
{{- if lt (int .Values.nodes) (int $nodes) }}
  {{- fail (printf "nodes is %v, but the cluster has %s. Without these pods, it would still count their votes. Use --set nodes=%s" .Values.nodes $nodes $nodes) }}
{{- end }}
{{- range $number := untilStep (add1 .Values.nodes | int) 6 1 }}
  {{- $claim := printf "data-%s-%d" $.Release.Name $number }}
  {{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $claim }}
    {{- fail (printf "nodes is %v, but the claim %s shows that the cluster has 5. Use --set nodes=5. If `fencepost cluster status` lists only three members, delete the claims of the pods 4 and 5 instead" $.Values.nodes $claim) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Kubernetes would refuse the new selector of the StatefulSet, but accept that of the service. */}}
{{- define "fencepost.checkAppLabel" -}}
{{- $app := include "fencepost.app" . }}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name | dig "spec" "selector" "matchLabels" "app" $app }}
{{- if ne $app $installed }}
  {{- fail (printf "appLabel is %s, but the pods have app=%s, which can never change. Use --set appLabel=" $app $installed) }}
{{- end }}
{{- end }}

{{/*
A rolling update goes from the last pod to the first. It waits for each pod that it has replaced, but ignores those that it
has not reached. So the fewest pods run while it restarts the last ready one.
*/}}
{{- define "fencepost.checkMajority" -}}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- $resumes := and (eq (dig "spec" "updateStrategy" "type" "" $installed) "OnDelete") (include "fencepost.hasOutdatedPods" .) }}
{{- if and (eq (include "fencepost.updateStrategy" .) "RollingUpdate") (or $resumes (include "fencepost.changesPods" .)) }}
  {{- $nodes := int $installed.spec.replicas }}
  {{- $down := include "fencepost.podsDown" . | splitList " " }}
  {{- $ignored := list }}
  {{- range $index := until $nodes }}
    {{- $name := printf "%s-%d" $.Release.Name (add1 $index) }}
    {{- if has $name $down }}
      {{- $ignored = append $ignored $name }}
    {{- else if and $ignored (le (mul 2 (sub $nodes (add1 (len $ignored)))) $nodes) }}
      {{- fail (printf "this upgrade would restart %s and stop a majority of the %d nodes, because these pods are not ready: %s. Repeat it when they are. If they need the upgrade, add --set updateStrategy=OnDelete, which restarts nothing, and then run: kubectl -n %s delete pod %s" $name $nodes (join ", " $ignored) $.Release.Namespace (join " " $ignored)) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}
