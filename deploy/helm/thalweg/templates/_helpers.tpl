{{- /* `helm upgrade --reuse-values` omits the defaults of values that are newer than the release, so the templates need none of them. */}}

{{- /* The labels that select the nodes. They are immutable. */}}
{{- define "thalweg.labels" -}}
{{ dict "app.kubernetes.io/name" "thalweg" "app.kubernetes.io/instance" .Release.Name | toJson }}
{{- end }}

{{- define "thalweg.scaleDownLabels" -}}
{{ dict "app.kubernetes.io/name" "thalweg-scale-down" "app.kubernetes.io/instance" .Release.Name | toJson }}
{{- end }}

{{- define "thalweg.exportLabels" -}}
{{ dict "app.kubernetes.io/name" "thalweg-export" "app.kubernetes.io/instance" .Release.Name | toJson }}
{{- end }}

{{- define "thalweg.nodeCount" -}}
{{ add .Values.replicas (.Values.brokers | default 0) }}
{{- end }}

{{- /* REPLICAS+BROKERS, as `thalweg pod scale-down` reads it. */}}
{{- define "thalweg.size" -}}
{{ int .Values.replicas }}+{{ int .Values.brokers }}
{{- end }}

{{- /* The host that broker {id} advertises inside Kubernetes. */}}
{{- define "thalweg.hostPattern" -}}
{{ .Release.Name }}-{id}.{{ .Release.Name }}.{{ .Release.Namespace }}.svc
{{- end }}

{{- /* A value as text. Helm reads all numbers of a file as floats, and `toString` would give a large one an exponent. */}}
{{- define "thalweg.text" -}}
{{- if kindIs "slice" . }}
  {{- range $index, $item := . }}{{ if $index }},{{ end }}{{ include "thalweg.text" $item }}{{ end }}
{{- else if kindIs "float64" . }}
  {{- if or (ge . 9007199254740992.0) (le . -9007199254740992.0) }}
    {{- fail (printf "Helm has rounded a number to %.0f; put it in quotes" .) }}
  {{- end }}
  {{- toJson . }}
{{- else }}
  {{- toString . }}
{{- end }}
{{- end }}

{{- /* A map with all values as text, in JSON. Kubernetes refuses numbers and booleans in labels and annotations. */}}
{{- define "thalweg.texts" -}}
{{- $texts := dict }}
{{- range $key, $value := . }}
  {{- if not (kindIs "invalid" $value) }}
    {{- $_ := set $texts $key (include "thalweg.text" $value) }}
  {{- end }}
{{- end }}
{{- toJson $texts }}
{{- end }}

{{- /* The value of THALWEG_PROPERTIES. */}}
{{- define "thalweg.properties" -}}
{{- $all := dict }}
{{- if (.Values.security).secretName }}
  {{- $short := printf "%s-bootstrap" .Release.Name }}
  {{- $long := printf "%s.%s" $short .Release.Namespace }}
  {{- $all = dict
    "authorizer.enable" "true"
    "super.users" "User:admin"
    "http.metrics.principals" "User:CN=metrics"
    "node.tls.dir" "/etc/thalweg/security"
    "node.tls.hosts" (printf "%s,%s,%s.svc,%s.svc.cluster.local" $short $long $long $long)
    "security.bootstrap.password.file" "/etc/thalweg/security/admin.password" }}
{{- end }}
{{- with (.Values.bucket).url }}
  {{- $_ := set $all "remote.storage.url" . }}
{{- end }}
{{- if (.Values.bucket).allTopics }}
  {{- $_ := set $all "log.remote.storage.enable" "true" }}
{{- end }}
{{- range $key, $text := include "thalweg.texts" .Values.properties | fromJson }}
  {{- if regexMatch " [\\w-]*\\.[\\w.-]*=" $text }}
    {{- fail (printf "properties.%s: after a space, a dotted name with = would start another property" $key) }}
  {{- end }}
  {{- $_ := set $all $key $text }}
{{- end }}
{{- $pairs := list }}
{{- range $key, $text := $all }}
  {{- $pairs = append $pairs (printf "%s=%s" $key $text) }}
{{- end }}
{{- join " " $pairs }}
{{- end }}

{{- /* The host and port that one broker advertises outside Kubernetes, in JSON. Takes (list $ ID). */}}
{{- define "thalweg.externalAddress" -}}
{{- $external := (first .).Values.external }}
{{- $id := last . }}
{{- $host := $external.host | default "" | replace "{id}" (toString $id) }}
{{- with $external.hosts }}
  {{- if lt (len .) $id }}
    {{- fail (printf "external.hosts has no entry for broker %d" $id) }}
  {{- end }}
  {{- $host = index . (sub $id 1) }}
{{- end }}
{{- $port := add ($external.firstNodePort | default 30001) (sub $id 1) }}
{{- if eq ($external.type | default "") "LoadBalancer" }}
  {{- if not (or $external.hosts (contains "{id}" ($external.host | default ""))) }}
    {{- fail "each load balancer needs its own address: set external.host, such as kafka-{id}.example.com, or external.hosts" }}
  {{- end }}
  {{- $port = $external.port | default 9094 }}
{{- end }}
{{- dict "host" $host "port" (int $port | toString) | toJson }}
{{- end }}

{{- /* The configuration file of one node. Takes (list $ ID). */}}
{{- define "thalweg.nodeConfig" -}}
{{- $root := first . }}
{{- $id := last . }}
{{- $name := $root.Release.Name }}
{{- $addresses := list }}
{{- $peers := list }}
{{- range $peer := untilStep 1 (int (add1 $root.Values.replicas)) 1 }}
  {{- $addresses = append $addresses (printf "%s-%d.%s:9093" $name $peer $name) }}
  {{- $peers = append $peers (printf "%d@%s" $peer (last $addresses)) }}
{{- end }}
{{- $protocol := empty ($root.Values.security).secretName | ternary "PLAINTEXT" "SASL_SSL" }}
{{- $listen := list (printf "%s://0.0.0.0:9092" $protocol) }}
{{- $advertised := list (printf "%s:9092" (include "thalweg.hostPattern" $root | replace "{id}" (toString $id))) }}
{{- $isExternal := ($root.Values.external).enabled }}
{{- if $isExternal }}
  {{- $address := include "thalweg.externalAddress" . | fromJson }}
  {{- $listen = append $listen "EXTERNAL://0.0.0.0:9094" }}
  {{- /* The brackets admit an IPv6 address, and are dropped from any host. */}}
  {{- $advertised = append $advertised (printf "EXTERNAL://[%s]:%s" ($address.host | default "${HOST_IP}") $address.port) }}
{{- end -}}
broker.id = {{ $id }}
broker.listen = {{ toJson $listen }}
broker.advertised = {{ toJson $advertised }}
{{- if le $id (int $root.Values.replicas) }}
coordinator.id = {{ $id }}
coordinator.peers = {{ toJson $peers }}
{{- else }}
broker.coordinators = {{ toJson $addresses }}
roles = ["broker"]
{{- end }}
{{- if $isExternal }}
properties.listener.security.protocol.map = "{{ $protocol }}:{{ $protocol }},EXTERNAL:{{ $protocol }}"
{{- end }}
{{- end }}

{{- /* The fields that all pods share. */}}
{{- define "thalweg.podFields" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532, seccompProfile: {type: RuntimeDefault}}
{{- range $key := list "imagePullSecrets" "tolerations" "priorityClassName" "serviceAccountName" }}
{{- with get $.Values $key }}
{{ $key }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{ include "thalweg.texts" . }}
{{- end }}
{{- end }}

{{- define "thalweg.containerFields" -}}
name: thalweg
image: {{ printf "%s:%s" .Values.image.repository (include "thalweg.text" .Values.image.tag) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
{{- end }}

{{- /* With these variables, `thalweg` commands in a secured pod run as admin. */}}
{{- define "thalweg.adminVariables" -}}
- {name: THALWEG_TLS_CA, value: /etc/thalweg/security/ca.pem}
- {name: THALWEG_SASL_USER, value: admin}
- {name: THALWEG_SASL_PASSWORD_FILE, value: /etc/thalweg/security/admin.password}
- {name: THALWEG_IDENTITY_DIR, value: /etc/thalweg/security}
{{- end }}

{{- /* Mode 0440: root owns the files, and the node reads them through fsGroup. */}}
{{- define "thalweg.securityVolume" -}}
{name: security, secret: {secretName: {{ quote .Values.security.secretName }}, defaultMode: 288}}
{{- end }}

{{- /* Kubernetes stores 1024Mi as 1Gi, so sizes are compared as numbers. */}}
{{- define "thalweg.mebibytes" -}}
{{ mul (regexFind "^[0-9]+" .) (get (dict "Mi" 1 "Gi" 1024 "Ti" 1048576) (trunc -2 .)) }}
{{- end }}
