apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "liftbridge.name" . }}
  labels:
    {{- include "liftbridge.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "liftbridge.selector" . | nindent 6 }}
