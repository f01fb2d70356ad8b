# Values with the syntax of YAML, Helm's templates, Kubernetes' variables, the shell and SQL.
parameters:
  log_line_prefix: &text "a: b\" ' # {{ fail 1 }} $(SCOPE) $$ `id` \\ <é> %p "
settings:
  postgresql: {parameters: {application_name: "$(SPILO_CONFIGURATION) $$ ' \""}}
env:
  NOTE: "first\n---\nkind: Secret\t\u001b"
  "NO": *text
  LARGE: 10000000
tolerations: [{key: "null", value: "on"}]
