{{- $name := include "liftbridge.name" . -}}
# A client makes its first connection here. The server then tells it the address of each pod.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels:
    {{- include "liftbridge.labels" . | nindent 4 }}
spec:
  selector:
    {{- include "liftbridge.selector" . | nindent 4 }}
  ports:
    - {name: api, port: 9292, targetPort: api}
    - {name: http, port: 9293, targetPort: http}
    {{- range .Values.extraPorts }}
    - {name: {{ .name | quote }}, port: {{ int .port }}}
    {{- end }}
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
