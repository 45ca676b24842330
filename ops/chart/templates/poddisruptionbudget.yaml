apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "liftbridge.name" . }}
  labels:
    {{- include "liftbridge.labels" . | nindent 4 }}
spec:
  # A pod that is not ready may still vote. So `unhealthyPodEvictionPolicy` keeps its default, which lets a drain
  # evict such a pod only while all others are ready.
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "liftbridge.selector" . | nindent 6 }}
