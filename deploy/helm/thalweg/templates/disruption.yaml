{{- if gt (int .Values.replicas) 1 }}
# One node at a time; and none while one is not ready, which after a start lasts until it is back in sync.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: thalweg, app.kubernetes.io/instance: {{ .Release.Name }}}
{{- end }}
