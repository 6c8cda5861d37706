{{- /* `helm upgrade --reuse-values` omits the defaults of values that are newer than the release, so the templates need none of them. */}}

{{- /* The name of the StatefulSet, and the start of all other names. It also tells two clusters of one release apart. */}}
{{- define "thalweg.name" -}}
{{ .Values.fullnameOverride | default .Release.Name }}
{{- end }}

{{- /* Fails if this upgrade would replace the release's StatefulSet by one of another name, whose volumes are new. */}}
{{- define "thalweg.refuseRename" -}}
{{- if .Release.IsUpgrade }}
  {{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
    {{- $isCluster := eq (dig "labels" "app.kubernetes.io/name" "" .metadata) "thalweg" }}
    {{- $isInRelease := eq (dig "annotations" "meta.helm.sh/release-name" "" .metadata) $.Release.Name }}
    {{- /* The chart of 0.7.0 wrote no such annotation. */}}
    {{- $isOwn := eq (dig "annotations" "thalweg/templates" $.Template.BasePath .metadata) $.Template.BasePath }}
    {{- if and $isCluster $isInRelease $isOwn }}
      {{- fail (printf "this upgrade would replace the cluster %s by an empty one named %s. Set fullnameOverride: %s, or uninstall the release first. To add a second cluster, first upgrade without it" .metadata.name (include "thalweg.name" $) .metadata.name) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}

{{- /* The labels that select the nodes. They are immutable. */}}
{{- define "thalweg.labels" -}}
{{ dict "app.kubernetes.io/name" "thalweg" "app.kubernetes.io/instance" (include "thalweg.name" .) | toJson }}
{{- end }}

{{- define "thalweg.scaleDownLabels" -}}
{{ dict "app.kubernetes.io/name" "thalweg-scale-down" "app.kubernetes.io/instance" (include "thalweg.name" .) | toJson }}
{{- end }}

{{- define "thalweg.exportLabels" -}}
{{ dict "app.kubernetes.io/name" "thalweg-export" "app.kubernetes.io/instance" (include "thalweg.name" .) | toJson }}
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
{{ include "thalweg.name" . }}-{id}.{{ include "thalweg.name" . }}.{{ .Release.Namespace }}.svc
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
  {{- $short := printf "%s-bootstrap" (include "thalweg.name" .) }}
  {{- $long := printf "%s.%s" $short .Release.Namespace }}
  {{- $all = dict
    "authorizer.enable" "true"
    "super.users" "User:admin"
    "http.metrics.principals" "User:CN=metrics"
    "node.tls.dir" "/etc/thalweg/security"
    "node.tls.hosts" (printf "%s,%s,%s.svc,%s.svc.cluster.local" $short $long $long $long) }}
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

{{- /* Not empty if the release has a NetworkPolicy. */}}
{{- define "thalweg.hasPolicy" -}}
{{ if dig "enabled" true (.Values.networkPolicy | default dict) }}true{{ end }}
{{- end }}

{{- /* Not empty if only this chart's defaults ask for that policy. Earlier charts had the same `clients` and did not apply them, so a
copy of their values, or `--reuse-values`, names no client. */}}
{{- define "thalweg.hasUnaskedPolicy" -}}
{{- $policy := .Values.networkPolicy | default dict }}
{{- $namesClients := and $policy.clients (ne (toJson $policy.clients) `[{"podSelector":{}}]`) }}
{{- if not (or (.Values.security).secretName (hasKey $policy "enabled") $namesClients) }}true{{ end }}
{{- end }}

{{- define "thalweg.policyRefusal" -}}
this upgrade adds a NetworkPolicy, which would cut off all clients in other namespaces. List the clients in networkPolicy.clients and Prometheus in networkPolicy.monitoring, or set networkPolicy.enabled: true if all are in this namespace, or false to stay open to every pod
{{- end }}

{{- /* Not empty if nothing but external.sourceRanges protects the outside listener. Fails if nothing does. */}}
{{- define "thalweg.reliesOnRanges" -}}
{{- $external := .Values.external | default dict }}
{{- $protocols := include "thalweg.text" (get .Values.properties "listener.security.protocol.map") }}
{{- $hasLogins := or (.Values.security).secretName (regexMatch "(?i)(^|,) *EXTERNAL *: *SASL_" $protocols) }}
{{- if and $external.enabled (not $hasLogins) (not $external.allowAnonymous) }}
  {{- $ranges := join "," $external.sourceRanges }}
  {{- if or (ne ($external.type | default "") "LoadBalancer") (not $ranges) (regexMatch "/0+ *(,|$)" $ranges) }}
    {{- fail "external would let everyone read and delete all data without a login. Set security.secretName, or external.type=LoadBalancer with the clients' networks in external.sourceRanges, or external.allowAnonymous=true" }}
  {{- end -}}
true
{{- end }}
{{- end }}

{{- /* The configuration file of one node. Takes (list $ ID). */}}
{{- define "thalweg.nodeConfig" -}}
{{- $root := first . }}
{{- $id := last . }}
{{- $name := include "thalweg.name" $root }}
{{- $addresses := list }}
{{- $peers := list }}
{{- range $peer := untilStep 1 (int (add1 $root.Values.replicas)) 1 }}
  {{- $addresses = append $addresses (printf "%s-%d.%s:9093" $name $peer $name) }}
  {{- $peers = append $peers (printf "%d@%s" $peer (last $addresses)) }}
{{- end }}
{{- $protocol := empty ($root.Values.security).secretName | ternary "PLAINTEXT" "SASL_SSL" }}
{{- $listen := list (printf "%s://[::]:9092" $protocol) }}
{{- $advertised := list (printf "%s:9092" (include "thalweg.hostPattern" $root | replace "{id}" (toString $id))) }}
{{- $isExternal := ($root.Values.external).enabled }}
{{- if $isExternal }}
  {{- $address := include "thalweg.externalAddress" . | fromJson }}
  {{- $listen = append $listen "EXTERNAL://[::]:9094" }}
  {{- /* The brackets admit an IPv6 address, and are dropped from any host. */}}
  {{- $advertised = append $advertised (printf "EXTERNAL://[%s]:%s" ($address.host | default "${HOST_IP}") $address.port) }}
{{- end -}}
broker.id = {{ $id }}
broker.listen = {{ toJson $listen }}
broker.advertised = {{ toJson $advertised }}
{{- if le $id (int $root.Values.replicas) }}
coordinator.id = {{ $id }}
coordinator.peers = {{ toJson $peers }}
{{- /* A node that is only a broker does not get this file. */}}
{{- if ($root.Values.security).secretName }}
properties.security.bootstrap.password.file = "/etc/thalweg/security/admin.password"
{{- end }}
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
{{- $context := dict "runAsNonRoot" true "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- if not .Values.platformAssignsIds }}
  {{- $context = merge $context (dict "runAsUser" 65532 "runAsGroup" 65532 "fsGroup" 65532) }}
{{- end }}
{{- range $key, $value := .Values.podSecurityContext }}
  {{- $_ := set $context $key $value }}
{{- end }}
securityContext: {{ toJson $context }}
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
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion | include "thalweg.text") | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
{{- end }}

{{- /* With these variables, `thalweg` commands run as admin in the secured pods that have its password. */}}
{{- define "thalweg.adminVariables" -}}
- {name: THALWEG_TLS_CA, value: /etc/thalweg/security/ca.pem}
- {name: THALWEG_SASL_USER, value: admin}
- {name: THALWEG_SASL_PASSWORD_FILE, value: /etc/thalweg/security/admin.password}
- {name: THALWEG_IDENTITY_DIR, value: /etc/thalweg/security}
{{- end }}

{{- /* Mode 0440: root owns the files, and the pod reads them through fsGroup. */}}
{{- define "thalweg.secretFields" -}}
secretName: {{ quote .Values.security.secretName }}, defaultMode: 288
{{- end }}

{{- /* The variables that a node's configuration is read from. */}}
{{- define "thalweg.configVariables" -}}
- {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
- {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
- {name: HOST_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
{{- /* Before the properties, which may refer to them. */}}
{{- range $variable := .Values.env }}
- {{ merge (pick $variable "value" | include "thalweg.texts" | fromJson) (omit $variable "value") | toJson }}
{{- end }}
- {name: THALWEG_CONFIG, value: /etc/thalweg/nodes/$(POD).toml}
# The image's value would override that file.
- {name: THALWEG_LISTEN, value: ""}
# After a scale-down, a new pod on the old volume joins as an empty node.
- {name: THALWEG_INSTANCE, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}
# Kubernetes copies the node's zone to its pods from 1.35 on; before that it is empty, and there are no racks.
- {name: THALWEG_RACK, valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
- {name: THALWEG_PROPERTIES, value: {{ include "thalweg.properties" . | toJson }}}
{{- end }}

{{- /* A quantity in bytes. Kubernetes stores 1024Mi as 1Gi and 0.1Gi as 107374182400m, so sizes are compared as numbers. */}}
{{- define "thalweg.bytes" -}}
{{- $text := include "thalweg.text" . }}
{{- $unit := regexFind "[A-Za-z]*$" $text }}
{{- $units := dict "n" 1e-9 "u" 1e-6 "m" 1e-3 "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "E" 1e18
  "Ki" 0x1p10 "Mi" 0x1p20 "Gi" 0x1p30 "Ti" 0x1p40 "Pi" 0x1p50 "Ei" 0x1p60 }}
{{- mulf (trimSuffix $unit $text) (get $units $unit) | ceil | printf "%.0f" }}
{{- end }}
