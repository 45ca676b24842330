{{- $account := .Values.serviceAccount | default dict }}
{{- if or $account.create $account.annotations }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "liftbridge.serviceAccount" . | quote }}
  labels:
    {{- include "liftbridge.labels" . | nindent 4 }}
  {{- with $account.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}
