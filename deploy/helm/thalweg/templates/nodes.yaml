{{- $name := .Release.Name }}
{{- $peers := list }}
{{- range $id := untilStep 1 (int (add1 .Values.replicas)) 1 }}
{{- $peers = append $peers (printf "%d@%s-%d.%s:9093" $id $name $id $name) }}
{{- end }}
{{- $properties := list }}
{{- $secret := (.Values.security).secretName }}
{{- $dir := "/etc/thalweg/security" }}
{{- if $secret }}
{{- $service := printf "%s-bootstrap.%s" $name .Release.Namespace }}
{{- $properties = list
  "authorizer.enable=true" "super.users=User:admin" "http.metrics.principals=User:CN=metrics"
  (printf "node.tls.dir=%s" $dir) (printf "security.bootstrap.password.file=%s/admin.password" $dir)
  (printf "node.tls.hosts=%s-bootstrap,%s,%s.svc,%s.svc.cluster.local" $name $service $service $service) }}
{{- end }}
{{- range $key, $value := .Values.properties }}
{{- $properties = append $properties (printf "%s=%s" $key $value) }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: &labels {app.kubernetes.io/name: thalweg, app.kubernetes.io/instance: {{ $name }}}
spec:
  serviceName: {{ $name }}
  replicas: {{ .Values.replicas }}
  # A cluster is founded once all of its coordinators run.
  podManagementPolicy: Parallel
  # The number of a pod is the id of its node.
  ordinals: {start: 1}
  selector: {matchLabels: *labels}
  template:
    metadata:
      # The usual scrape configuration copies pod labels to the series; alerts and dashboard select job="thalweg".
      labels: {app.kubernetes.io/name: thalweg, app.kubernetes.io/instance: {{ $name }}, job: thalweg}
      {{- if not $secret }}
      # The lag alerts and the topic panels read the `topic` tier.
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "9644", prometheus.io/path: /metrics/topic}
      {{- end }}
    spec:
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      automountServiceAccountToken: false
      securityContext: {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532, seccompProfile: {type: RuntimeDefault}}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: *labels}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm: {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: *labels}}
      containers:
        - name: thalweg
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [start]
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: THALWEG_BROKER_ID, valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}}
            - {name: THALWEG_COORDINATOR_ID, valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}}
            # Kubernetes copies the node's zone to its pods from 1.35 on; before that it is empty, and there are no racks.
            - {name: THALWEG_RACK, valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
            - {name: THALWEG_COORDINATOR_PEERS, value: "{{ join "," $peers }}"}
            - {name: THALWEG_ADVERTISED, value: "$(POD).{{ $name }}.$(NAMESPACE).svc:9092"}
            - {name: THALWEG_PROPERTIES, value: "{{ join " " $properties }}"}
            - {name: THALWEG_LOG, value: "{{ .Values.logLevel }}"}
            - {name: THALWEG_LOG_FORMAT, value: json}
            {{- if $secret }}
            - {name: THALWEG_LISTEN, value: "SASL_SSL://0.0.0.0:9092"}
            # For `kubectl exec POD -- thalweg ...`.
            - {name: THALWEG_TLS_CA, value: {{ $dir }}/ca.pem}
            - {name: THALWEG_SASL_USER, value: admin}
            - {name: THALWEG_SASL_PASSWORD_FILE, value: {{ $dir }}/admin.password}
            - {name: THALWEG_IDENTITY_DIR, value: {{ $dir }}}
            {{- end }}
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: coordinator, containerPort: 9093}
            - {name: http, containerPort: 9644}
          # Ready once the node is back in sync, so a rolling update never takes two copies away.
          readinessProbe: {httpGet: {path: /health/ready, port: http}, periodSeconds: 3}
          livenessProbe: {httpGet: {path: /health/live, port: http}, periodSeconds: 10, failureThreshold: 6}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/thalweg}
      {{- if $secret }}
            - {name: security, mountPath: {{ $dir }}, readOnly: true}
      volumes:
        # Mode 0440: root owns the files, and the node reads them through fsGroup.
        - {name: security, secret: {secretName: {{ quote $secret }}, defaultMode: 288}}
      {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources: {requests: {storage: {{ .Values.storage.size }}}}
