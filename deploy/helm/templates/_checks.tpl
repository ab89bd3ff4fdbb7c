{{/* Each of these refuses an installation or upgrade that would stop the cluster. Helm has then changed nothing. */}}

{{/*
Only the claims still show the size after a rollback or `helm uninstall`. Kubernetes cannot tell whether the pods 4 and 5 ever
became members.
*/}}
{{- define "fencepost.checkSize" -}}
{{- if eq (int .Values.nodes) 3 }}
  {{- $name := .Release.Name }}
  {{- $delete := printf "kubectl -n %s delete --ignore-not-found" .Release.Namespace }}
  {{- $guard := include "fencepost.guardName" . }}
  {{- $found := "" }}
  {{- range list (printf "data-%s-5" $name) (printf "data-%s-4" $name) }}
    {{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace . }}{{ $found = printf "the claim %s exists" . }}{{ end }}
  {{- end }}
  {{- if lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "metadata" "annotations" "fencepost/nodes" "" | eq "5" }}
    {{- $found = "the StatefulSet has 5 pods" }}
  {{- end }}
  {{- if $found }}
    {{- $undo := printf "%[1]s statefulset/%[2]s --cascade=orphan && %[1]s pod/%[2]s-4 pod/%[2]s-5 pvc/data-%[2]s-4 pvc/data-%[2]s-5 configmap/%[3]s" $delete $name $guard }}
    {{- fail (printf "nodes is 3, but %s. Use --set nodes=5, because a cluster still counts the votes of removed pods. Only if the pods 4 and 5 never joined, so that `fencepost cluster status` lists three members, run this and try again: %s" $found $undo) }}
  {{- end }}
  {{- if lookup "v1" "ConfigMap" .Release.Namespace $guard | dig "data" "nodes" "" | eq "5" }}
    {{- fail (printf "nodes is 3, but a ConfigMap of five nodes is left, which would make every rollback fail. Run this and try again: %s configmap/%s" $delete $guard) }}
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

{{/* The members' addresses are part of the data, so the claims record the choice, also after `helm uninstall`. */}}
{{- define "fencepost.checkStableAddresses" -}}
{{- $wanted := .Values.stableAddresses | default false | toString }}
{{- $claims := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name | dig "spec" "volumeClaimTemplates" list }}
{{- range $index := until (int .Values.nodes) }}
  {{- $claims = append $claims (lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" $.Release.Name (add1 $index))) }}
{{- end }}
{{- range compact $claims }}
  {{- $installed := dig "metadata" "annotations" "fencepost/stable-addresses" "false" . }}
  {{- if ne $wanted $installed }}
    {{- fail (printf "stableAddresses is %s, but the nodes know each other by the names for %[2]s. Use --set stableAddresses=%[2]s, or form a new cluster: see docs/reference/kubernetes.md#dns-caches" $wanted $installed) }}
  {{- end }}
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
