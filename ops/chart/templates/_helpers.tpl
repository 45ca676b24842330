{{/* A pod's label `controller-revision-hash` adds 11 characters to this name, and has at most 63. */}}
{{- define "liftbridge.name" -}}
{{- $name := ternary .Release.Name (printf "%s-liftbridge" .Release.Name) (contains "liftbridge" .Release.Name) -}}
{{- $name | trunc 52 | trimSuffix "-" -}}
{{- end -}}

{{- define "liftbridge.selector" -}}
app.kubernetes.io/name: liftbridge
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "liftbridge.labels" -}}
{{ include "liftbridge.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
{{- end -}}

{{/* The pods and ports of both Services for clients. */}}
{{- define "liftbridge.clientService" -}}
selector:
  {{- include "liftbridge.selector" . | nindent 2 }}
ports:
  - {name: api, port: 9292, targetPort: api}
  - {name: http, port: 9293, targetPort: http}
  {{- range .Values.extraPorts }}
  - {name: {{ .name | quote }}, port: {{ int .port }}}
  {{- end }}
{{- end -}}

{{/* The dotted names of the settings in `.values`, each between spaces. The server accepts nested names, too. */}}
{{- define "liftbridge.settingNames" -}}
{{- range $key, $value := .values -}}
{{- $name := print $.prefix (lower $key) -}}
{{- if kindIs "map" $value -}}
{{- include "liftbridge.settingNames" (dict "prefix" (print $name ".") "values" $value) -}}
{{- else -}}
{{- printf " %s " $name -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* The name of the pods' service account. Empty = the namespace's `default`. */}}
{{- define "liftbridge.serviceAccount" -}}
{{- $account := .Values.serviceAccount | default dict -}}
{{- $account.name | default (ternary (include "liftbridge.name" .) "" (not (empty (or $account.create $account.annotations)))) -}}
{{- end -}}

{{/*
The pods that are down, if a rolling update would stop another server beside them. With `Parallel`, Kubernetes begins at
the last pod without a look at the others. So only that one may be down. If no pod is ready, the last one may be
the only server that still serves reads. After a restart it would wait for a majority, and the update would wait for it.
*/}}
{{- define "liftbridge.podsDown" -}}
{{- $name := include "liftbridge.name" . -}}
{{- $down := list -}}
{{- $last := "" -}}
{{- if and .Release.IsUpgrade (not .Values.restartWhileDown) -}}
{{- $running := dig "spec" "replicas" 0 (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) -}}
{{- range until (int (min $running .Values.replicas)) -}}
{{- $last = printf "%s-%d" $name . -}}
{{- $pod := lookup "v1" "Pod" $.Release.Namespace $last -}}
{{- $isReady := false -}}
{{- range dig "status" "conditions" list $pod -}}
{{- $isReady = or $isReady (and (eq .type "Ready") (eq .status "True")) -}}
{{- end -}}
{{- if or (not $isReady) (dig "metadata" "deletionTimestamp" "" $pod) -}}
{{- $down = append $down $last -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- if without $down $last -}}
{{- join " " $down -}}
{{- end -}}
{{- end -}}
