# expect: runbookUrl
monitoring: {prometheusRule: {runbookUrl: docs.example.com/alerts.html}}
