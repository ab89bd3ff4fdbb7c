{{/*
What the chart reads from Kubernetes. `lookup` finds nothing in `helm template` and Argo CD, so the result for "nothing
found" must also suit a running cluster. A condition is true if its text is not empty.
*/}}

{{/* Whether `lookup` works. Even an empty list has a kind. */}}
{{- define "fencepost.seesCluster" -}}
{{ if lookup "apps/v1" "StatefulSet" .Release.Namespace "" }}true{{ end }}
{{- end }}

{{/* The names of the StatefulSet's pods that are not ready, separated by spaces. */}}
{{- define "fencepost.podsDown" -}}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- $down := list }}
{{- range $index := dig "spec" "replicas" 0 $installed | int | until }}
  {{- $name := printf "%s-%d" $.Release.Name (add1 $index) }}
  {{- $pod := lookup "v1" "Pod" $.Release.Namespace $name }}
  {{- $ready := false }}
  {{- range dig "status" "conditions" list $pod }}
    {{- if and (eq .type "Ready") (eq .status "True") }}{{ $ready = not $pod.metadata.deletionTimestamp }}{{ end }}
  {{- end }}
  {{- if not $ready }}{{ $down = append $down $name }}{{ end }}
{{- end }}
{{- join " " $down }}
{{- end }}

{{/* Whether this upgrade changes the pod template. The image may also have been set with kubectl. */}}
{{- define "fencepost.changesPods" -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
  {{- $checksum := dig "metadata" "annotations" "fencepost/pod-checksum" "" . }}
  {{- $image := (first .spec.template.spec.containers).image }}
  {{- if or (ne $checksum (include "fencepost.pod" $ | sha256sum)) (ne $image $.Values.image) }}true{{ end }}
{{- end }}
{{- end }}

{{/* Whether some pods do not have the installed pod template yet. */}}
{{- define "fencepost.hasOutdatedPods" -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
  {{- if lt (dig "status" "updatedReplicas" 0 . | int) (int .spec.replicas) }}true{{ end }}
{{- end }}
{{- end }}

{{/* Whether no pod is ready, and some need the new template. A rolling update may then never get past its first pod. */}}
{{- define "fencepost.needsRestartOfAll" -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
  {{- $down := include "fencepost.podsDown" $ | splitList " " | compact }}
  {{- if and $down (eq (len $down) (int .spec.replicas)) (eq (include "fencepost.updateStrategy" $) "RollingUpdate") }}
    {{- or (include "fencepost.changesPods" $) (include "fencepost.hasOutdatedPods" $) }}
  {{- end }}
{{- end }}
{{- end }}

{{/*
Whether the service selects by all labels. It cannot use "fencepost.selector", because a service has no expressions, and a
pod that it does not select has no DNS name.
*/}}
{{- define "fencepost.hasExactService" -}}
{{- $exact := .Values.exactService }}
{{- if include "fencepost.seesCluster" . }}
  {{- $exact = true }}
  {{- $pods := list (lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name | dig "spec" "template" dict) }}
  {{- range $index := until (int .Values.nodes) }}
    {{- $pods = append $pods (lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $.Release.Name (add1 $index))) }}
  {{- end }}
  {{- range compact $pods }}
    {{- if ne (dig "metadata" "labels" "app.kubernetes.io/name" "" .) "fencepost" }}{{ $exact = false }}{{ end }}
  {{- end }}
{{- end }}
{{- if $exact }}true{{ end }}
{{- end }}

{{/*
The address of the listeners. A change restarts the pods, and older images fail at [::] without IPv6, so only a new installation starts with it.
The service records the choice, because it outlasts a deleted StatefulSet. That of chart 0.1.4 or older has no record.
*/}}
{{- define "fencepost.listenAddress" -}}
{{- $service := lookup "v1" "Service" .Release.Namespace .Release.Name }}
{{- $address := dig "metadata" "annotations" "fencepost/listen-address" "0.0.0.0" $service }}
{{- $isNew := and (include "fencepost.seesCluster" .) (not $service) }}
{{- if or $isNew (dig "spec" "ipFamilies" list $service | has "IPv6") }}{{ $address = "[::]" }}{{ end }}
{{- $address = .Values.listenAddress | default $address }}
{{- eq $address "::" | ternary "[::]" $address }}
{{- end }}
