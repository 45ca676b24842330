{{- if .Values.prometheusRule.enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "liftbridge.name" . }}
  labels:
    {{- merge (include "liftbridge.labels" . | fromYaml) .Values.prometheusRule.labels | toYaml | nindent 4 }}
spec:
  {{- required "the chart lacks `alerts.yml`" (.Files.Get "alerts.yml") | trim | nindent 2 }}
{{- end }}
