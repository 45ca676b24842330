{{- $name := include "liftbridge.name" . -}}
# A client makes its first connection here. The server then tells it the address of each pod.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels:
    {{- include "liftbridge.labels" . | nindent 4 }}
spec:
  # Without a majority no server is ready, but each still serves reads and says what is wrong.
  publishNotReadyAddresses: true
  {{- include "liftbridge.clientService" . | nindent 2 }}
---
# This Service leaves out servers that are down or cut off. Kubernetes cannot fall back on them if none is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-ready
  labels:
    {{- include "liftbridge.labels" . | nindent 4 }}
spec:
  {{- include "liftbridge.clientService" . | nindent 2 }}
---
# This Service gives each pod a name in DNS.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-peers
  labels:
    {{- include "liftbridge.labels" . | nindent 4 }}
    app.kubernetes.io/component: peers
spec:
  clusterIP: None
  # A server is ready only after it has met the others. So they need its name before that.
  publishNotReadyAddresses: true
  selector:
    {{- include "liftbridge.selector" . | nindent 4 }}
  ports:
    - {name: api, port: 9292, targetPort: api}
    - {name: http, port: 9293, targetPort: http}
    - {name: peers, port: 9294, targetPort: peers}
