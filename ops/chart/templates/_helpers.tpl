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
