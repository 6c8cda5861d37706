{{- $policy := .Values.networkPolicy | default dict }}
{{- if dig "enabled" (.Values.security).secretName $policy }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}
spec:
  podSelector:
    matchLabels: &labels {app.kubernetes.io/name: thalweg, app.kubernetes.io/instance: {{ .Release.Name }}}
  policyTypes: [Ingress]
  ingress:
    - from: [{podSelector: {matchLabels: *labels}}]
      ports: [{port: 9092}, {port: 9093}]
    {{- /* A rule with an empty `from` would admit everyone. */}}
    {{- with $policy.clients }}
    - from: {{ toJson . }}
      ports: [{port: 9092}]
    {{- end }}
    {{- with $policy.monitoring }}
    - from: {{ toJson . }}
      ports: [{port: 9644}]
    {{- end }}
{{- end }}
