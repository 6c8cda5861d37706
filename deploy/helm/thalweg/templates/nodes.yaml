{{- if eq (toString .Values.enabled) "false" }}
{{- fail "enabled is false, but nothing reads it: give the dependency `condition: thalweg.enabled` in your Chart.yaml" }}
{{- end }}
{{- $name := include "thalweg.name" . }}
{{- $labels := include "thalweg.labels" . }}
{{- $secret := (.Values.security).secretName }}
{{- $console := .Values.console | default dict }}
{{- /* A running node does not read its file again. The number of broker-only nodes changes no other node's file. */}}
{{- $annotations := dict "checksum/config" (print (include "thalweg.nodeConfig" (list . 1)) (toJson (.Values.external).hosts) | sha256sum) }}
{{- /* The cluster autoscaler would otherwise keep every machine that has a pod with an emptyDir. */}}
{{- $_ := set $annotations "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes" "tmp" }}
{{- $withholdsKey := and $secret (int .Values.brokers) }}
{{- if $withholdsKey }}
{{- $_ := set $annotations "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes" "tmp,node-secrets" }}
{{- $_ := set $annotations "kubectl.kubernetes.io/default-container" "thalweg" }}
{{- end }}
{{- if not $secret }}
{{- /* The lag alerts and the topic panels read the `topic` tier. */}}
{{- $annotations = merge $annotations (fromYaml `{prometheus.io/scrape: "true", prometheus.io/port: "9644", prometheus.io/path: /metrics/topic}`) }}
{{- end }}
{{- /* Claim templates are immutable, so an existing StatefulSet keeps its size. */}}
{{- $size := include "thalweg.text" .Values.storage.size }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $size = (first .spec.volumeClaimTemplates).spec.resources.requests.storage }}
{{- else }}
{{- include "thalweg.refuseRename" . }}
{{- end -}}
# All nodes are in one StatefulSet, because two would be updated at the same time and take two replicas away.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ quote $name }}
  labels: {{ $labels }}
  annotations:
    # The scale guard admits a change to this number.
    thalweg/nodes: {{ include "thalweg.nodeCount" . | quote }}
    # An upgrade tells a renamed cluster from another dependency of the same release by this.
    thalweg/templates: {{ quote .Template.BasePath }}
spec:
  serviceName: {{ quote $name }}
  replicas: {{ include "thalweg.nodeCount" . }}
  # A cluster is founded once all of its coordinators run.
  podManagementPolicy: Parallel
  # The number of a pod is the id of its broker.
  ordinals: {start: 1}
  selector: {matchLabels: {{ $labels }}}
  template:
    metadata:
      # The usual scrape configuration copies pod labels to the series; alerts and dashboard select job="thalweg".
      labels: {{ mergeOverwrite (dict "job" "thalweg") (include "thalweg.texts" .Values.podLabels | fromJson) (fromJson $labels) | toJson }}
      annotations: {{ mergeOverwrite $annotations (include "thalweg.texts" .Values.podAnnotations | fromJson) | toJson }}
    spec:
      {{- include "thalweg.podFields" . | nindent 6 }}
      terminationGracePeriodSeconds: {{ include "thalweg.text" .Values.terminationGracePeriodSeconds }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {{ $labels }}}
      {{- with .Values.affinity }}
      affinity: {{ toJson . }}
      {{- else }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm: {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {{ $labels }}}}
            - weight: 50
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels: {{ $labels }}
                  matchExpressions:
                    - {key: apps.kubernetes.io/pod-index, operator: In, values: {{ seq (int .Values.replicas) | splitList " " | toJson }}}
      {{- end }}
      {{- if $withholdsKey }}
      {{- $copy := list "pod" "secrets" "--from=/etc/thalweg/secret" "--to=/etc/thalweg/security" }}
      # Only this sidecar mounts the Secret. A node that is only a broker gets a certificate from it, and neither the CA's key
      # nor the password of admin.
      initContainers:
        - name: secrets
          {{- include "thalweg.containerFields" . | nindent 10 }}
          args: {{ append $copy "--follow" | toJson }}
          restartPolicy: Always
          # The node starts once its files are there.
          startupProbe: {exec: {command: {{ prepend $copy "/usr/bin/thalweg" | toJson }}}, periodSeconds: 1, timeoutSeconds: 60}
          {{- with (.Values.bucket).secretName }}
          envFrom: [{secretRef: {name: {{ quote . }}}}]
          {{- end }}
          env:
            {{- include "thalweg.configVariables" . | nindent 12 }}
          # Equal, so that a pod of the class Guaranteed stays in it.
          resources: {requests: {cpu: 50m, memory: 64Mi}, limits: {cpu: 50m, memory: 64Mi}}
          volumeMounts:
            - {name: config, mountPath: /etc/thalweg/nodes, readOnly: true}
            - {name: security, mountPath: /etc/thalweg/secret, readOnly: true}
            - {name: node-secrets, mountPath: /etc/thalweg/security}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      {{- end }}
      containers:
        - name: thalweg
          {{- include "thalweg.containerFields" . | nindent 10 }}
          {{- if .Values.maintenance }}
          args: [pod, idle]
          {{- else }}
          args: [start]
          # Ready once the node is back in sync, so a rolling update never takes two copies away.
          readinessProbe: {httpGet: {path: /health/ready, port: http}, periodSeconds: 3}
          livenessProbe: {httpGet: {path: /health/live, port: http}, periodSeconds: 10, failureThreshold: 6}
          {{- end }}
          # Commands that write a file need a writable directory.
          workingDir: /tmp
          {{- with (.Values.bucket).secretName }}
          envFrom: [{secretRef: {name: {{ quote . }}}}]
          {{- end }}
          env:
            {{- include "thalweg.configVariables" . | nindent 12 }}
            - {name: THALWEG_LOG, value: {{ .Values.logLevel | default "" | toJson }}}
            - {name: THALWEG_LOG_FORMAT, value: json}
            {{- if hasKey $console "enabled" }}
            - {name: THALWEG_CONSOLE, value: {{ ternary "on" "off" $console.enabled | quote }}}
            {{- end }}
            {{- with $console.hosts }}
            - {name: THALWEG_CONSOLE_HOSTS, value: {{ join "," . | quote }}}
            {{- end }}
            {{- if (.Values.schemaRegistry).enabled }}
            - {name: THALWEG_SCHEMA_REGISTRY_LISTEN, value: "[::]:8081"}
            {{- end }}
            {{- if $secret }}
            {{- include "thalweg.adminVariables" . | nindent 12 }}
            {{- end }}
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: coordinator, containerPort: 9093}
            - {name: http, containerPort: 9644}
            {{- if (.Values.schemaRegistry).enabled }}
            - {name: schemas, containerPort: 8081}
            {{- end }}
            {{- if (.Values.external).enabled }}
            - {name: external, containerPort: 9094}
            {{- end }}
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/thalweg}
            - {name: config, mountPath: /etc/thalweg/nodes, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            {{- if $secret }}
            - {name: {{ if $withholdsKey }}node-secrets{{ else }}security{{ end }}, mountPath: /etc/thalweg/security, readOnly: true}
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - {name: config, configMap: {name: {{ $name }}-nodes}}
        - {name: tmp, emptyDir: {}}
        {{- if $secret }}
        - {name: security, secret: { {{- include "thalweg.secretFields" . -}} }}
        {{- end }}
        {{- if $withholdsKey }}
        - {name: node-secrets, emptyDir: {medium: Memory}}
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources: {requests: {storage: {{ quote $size }}}}
