# Alerts that link to a copy of the manual.
monitoring:
  prometheusRule: {runbookUrl: "https://docs.example.com/felix/alerts.html"}
