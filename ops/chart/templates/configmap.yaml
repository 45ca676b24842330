{{- $name := include "liftbridge.name" . }}
{{- $given := include "liftbridge.settingNames" (dict "prefix" "" "values" .Values.config) }}
{{- $own := list "data.dir" "listen" "host" "port" "http.listen" "clustering.server.id" "clustering.listen" }}
{{- $own = concat $own (list "clustering.advertise" "clustering.join" "clustering.secret" "clustering.secret.file") }}
{{- range concat $own (list "clustering.raft.bootstrap.peers" "clustering.raft.bootstrap.seed") }}
{{- if contains (printf " %s " .) $given }}
{{- fail (printf "`config` must not have `%s`: the chart decides this setting" .) }}
{{- end }}
{{- end -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels:
    {{- include "liftbridge.labels" . | nindent 4 }}
data:
  liftbridge.yaml: |
    data.dir: /var/lib/liftbridge
    listen: ":9292"
    http.listen: ":9293"
    clustering.listen: ":9294"
    clustering.secret.file: /etc/liftbridge/secret/secret
    # The first server founds the cluster once a majority of these servers run without data.
    clustering.raft.bootstrap.peers:
      {{- range until (int .Values.replicas) }}
      - {{ $name }}-{{ . }}
      {{- end }}
    clustering.join:
      {{- range until (int .Values.replicas) }}
      - {{ $name }}-{{ . }}.{{ $name }}-peers:9294
      {{- end }}
    {{- with .Values.config }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
