{{- if .Values.serviceMonitor.enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "liftbridge.name" . }}
  labels:
    {{- merge (include "liftbridge.labels" . | fromYaml) .Values.serviceMonitor.labels | toYaml | nindent 4 }}
spec:
  # All Services lead to the same pods. With more than one, every sum would be too large.
  selector:
    matchLabels:
      {{- include "liftbridge.selector" . | nindent 6 }}
      app.kubernetes.io/component: peers
  # The alerts expect a job for each cluster, with a name that begins with `liftbridge`.
  endpoints:
    {{- $given := .Values.serviceMonitor.endpoint }}
    {{- $job := printf "liftbridge/%s/%s" .Release.Namespace .Release.Name }}
    {{- $relabelings := prepend ($given.relabelings | default list) (dict "targetLabel" "job" "replacement" $job) }}
    {{- $own := dict "port" "http" "path" "/metrics" "scheme" .Values.httpScheme "relabelings" $relabelings }}
    {{- list (merge $own $given) | toYaml | nindent 4 }}
{{- end }}
