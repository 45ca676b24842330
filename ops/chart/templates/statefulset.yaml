{{- $name := include "liftbridge.name" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels:
    {{- include "liftbridge.labels" . | nindent 4 }}
spec:
  replicas: {{ int .Values.replicas }}
  serviceName: {{ $name }}-peers
  # No server is ready until a majority runs. So the pods must not wait for each other.
  podManagementPolicy: Parallel
  updateStrategy:
    {{- if include "liftbridge.podsDown" . }}
    # A server was down at this upgrade. Only a pod that is deleted gets the new version.
    type: OnDelete
    rollingUpdate: null
    {{- else }}
    type: RollingUpdate
    rollingUpdate: {partition: 0}
    {{- end }}
  minReadySeconds: {{ int .Values.minReadySeconds }}
  selector:
    matchLabels:
      {{- include "liftbridge.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "liftbridge.labels" . | nindent 8 }}
        {{- range $label, $value := .Values.podLabels }}
        {{- if hasKey (include "liftbridge.labels" $ | fromYaml) $label }}
        {{- fail (printf "`podLabels` must not have `%s`: the chart decides this label" $label) }}
        {{- end }}
        {{ quote $label }}: {{ quote $value }}
        {{- end }}
      annotations:
        # The sum leaves out the list of servers, so that a new server does not restart the others.
        checksum/config: {{ toJson .Values.config | sha256sum | quote }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      # A Service named liftbridge would set LIFTBRIDGE_PORT=tcp://..., which stops the start.
      enableServiceLinks: false
      {{- with include "liftbridge.serviceAccount" . }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      # The server never asks Kubernetes. The providers mount a token of their own for a cloud identity.
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: {{ int .Values.terminationGracePeriodSeconds }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        # Otherwise each start of the pod changes the owner of every segment.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      affinity:
        {{- if .Values.affinity }}
        {{- toYaml .Values.affinity | nindent 8 }}
        {{- else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- include "liftbridge.selector" . | nindent 20 }}
        {{- end }}
      containers:
        - name: liftbridged
          image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [--config, /etc/liftbridge/config/liftbridge.yaml]
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: LIFTBRIDGE_CLUSTERING_SERVER_ID, value: $(POD)}
            - {name: LIFTBRIDGE_CLUSTERING_ADVERTISE, value: "$(POD).{{ $name }}-peers:9294"}
            # Clients may run in other namespaces.
            - {name: LIFTBRIDGE_HOST, value: $(POD).{{ $name }}-peers.$(NAMESPACE).svc}
            {{- with .Values.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: api, containerPort: 9292}
            - {name: http, containerPort: 9293}
            - {name: peers, containerPort: 9294}
          readinessProbe:
            # An upgrade goes on when this server is ready. By then, its replicas must be in sync.
            httpGet:
              path: /ready?catch_up={{ int (dig "catchUpSeconds" 600 .Values.AsMap) }}
              port: http
              scheme: {{ upper .Values.httpScheme }}
            {{- if semverCompare "<1.34.3-0" .Capabilities.KubeVersion.Version }}
            # With `Parallel`, this version of Kubernetes may ignore `minReadySeconds`. So the pause comes first.
            initialDelaySeconds: {{ int .Values.minReadySeconds }}
            {{- end }}
            periodSeconds: 5
            timeoutSeconds: 3
            # A server that is cut off leaves the Service of ready servers after two probes.
            failureThreshold: 2
          # This probe asks only whether the process answers. A restart mends neither a partition nor a majority.
          livenessProbe:
            httpGet: {path: /health, port: http, scheme: {{ upper .Values.httpScheme }}}
            periodSeconds: 20
            timeoutSeconds: 5
            failureThreshold: 6
          # `kubectl describe pod` then shows why a start failed.
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          {{- with .Values.resources }}
          resources:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/liftbridge}
            - {name: config, mountPath: /etc/liftbridge/config, readOnly: true}
            - {name: secret, mountPath: /etc/liftbridge/secret, readOnly: true}
            {{- with .Values.volumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: config
          configMap: {name: {{ $name }}}
        - name: secret
          secret:
            secretName: {{ .Values.existingSecret | default $name | quote }}
            items: [{key: secret, path: secret}]
        {{- with .Values.volumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size | quote }}
