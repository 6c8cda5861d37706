{{- $policy := .Values.networkPolicy | default dict }}
{{- if include "thalweg.hasPolicy" . }}
{{- if and .Release.IsUpgrade (include "thalweg.hasUnaskedPolicy" .) }}
  {{- if not (lookup "networking.k8s.io/v1" "NetworkPolicy" .Release.Namespace (include "thalweg.name" .)) }}
    {{- fail (include "thalweg.policyRefusal" .) }}
  {{- end }}
{{- end }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "thalweg.name" . | quote }}
spec:
  podSelector:
    matchLabels: {{ include "thalweg.labels" . }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector: {matchLabels: {{ include "thalweg.labels" . }}}
        - podSelector: {matchLabels: {{ include "thalweg.scaleDownLabels" . }}}
      ports: [{port: 9092}, {port: 9093}]
    {{- if .Values.exports }}
    - from: [{podSelector: {matchLabels: {{ include "thalweg.exportLabels" . }}}}]
      ports: [{port: 9092}, {port: 8081}]
    {{- end }}
    {{- if include "thalweg.reliesOnRanges" . }}
    {{- /* Pods and node ports reach this port without passing the load balancer. */}}
    {{- $peers := $policy.clients | default list }}
    {{- range .Values.external.sourceRanges }}
      {{- $peers = append $peers (dict "ipBlock" (dict "cidr" (trim .))) }}
    {{- end }}
    - from: {{ toJson $peers }}
      ports: [{port: 9094}]
    {{- else if (.Values.external).enabled }}
    - ports: [{port: 9094}]
    {{- end }}
    {{- /* A rule with an empty `from` would admit everyone. */}}
    {{- with $policy.clients }}
    - from: {{ toJson . }}
      ports: [{port: 9092}{{ if ($.Values.schemaRegistry).enabled }}, {port: 8081}{{ end }}]
    {{- end }}
    {{- $http := $policy.monitoring | default list }}
    {{- /* Metrics name topics, groups and clients, so the default of all namespaces holds only behind a login. */}}
    {{- if not (.Values.security).secretName }}
      {{- $default := dict "namespaceSelector" dict }}
      {{- if and .Values.podMonitor (deepEqual $http (list $default)) }}
        {{- fail "podMonitor: without logins, the NetworkPolicy admits only networkPolicy.clients to the metrics. Name Prometheus in networkPolicy.monitoring, or set that to [] if it is among the clients" }}
      {{- end }}
      {{- $http = concat ($policy.clients | default list) (without $http $default) }}
    {{- end }}
    {{- with $http }}
    - from: {{ toJson . }}
      ports: [{port: 9644}]
    {{- end }}
{{- end }}
