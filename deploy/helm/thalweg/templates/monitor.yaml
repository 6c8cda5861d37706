{{- if .Values.podMonitor }}
# The Prometheus Operator ignores the pods' scrape annotations.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "thalweg.name" . | quote }}
  {{- with .Values.podMonitorLabels }}
  labels: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  jobLabel: app.kubernetes.io/name
  # The alerts and the dashboard tell the releases of one namespace apart by it.
  podTargetLabels: [app.kubernetes.io/instance]
  selector:
    matchLabels: {{ include "thalweg.labels" . }}
  podMetricsEndpoints:
    - port: http
      path: /metrics/topic
      {{- with (.Values.security).secretName }}
      scheme: https
      tlsConfig:
        serverName: {{ include "thalweg.name" $ }}-bootstrap
        ca: {secret: {name: {{ quote . }}, key: ca.pem}}
        cert: {secret: {name: {{ quote . }}, key: metrics.pem}}
        keySecret: {name: {{ quote . }}, key: metrics.pem}
      {{- end }}
{{- end }}
