{{- if not .Values.existingSecret }}
{{- $name := include "liftbridge.name" . }}
{{- /* Servers with different secrets refuse each other, so an upgrade must keep the secret. */}}
{{- $installed := lookup "v1" "Secret" .Release.Namespace $name -}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels:
    {{- include "liftbridge.labels" . | nindent 4 }}
data:
  secret: {{ dig "data" "secret" (randAlphaNum 48 | b64enc) $installed | quote }}
{{- end }}
