"""The Common Expression Language (CEL), as used by custom resource validation rules and admission policies.

    environment   `Environment(variables)` compiles an expression to a `Program`
    program       type checking with cel-expr-python (Google's C++ implementation); evaluation within cost limits
    declared      types and maximum sizes of values, derived from a schema
    typecheck     compilation against declared types, which finds misspelled fields when a rule is created
    evaluation/   the interpreter, which tracks runtime cost as Kubernetes does
    library/      the CEL extension functions and the Kubernetes libraries
    cost/         static cost estimation, runtime costs and limits

Importing this package loads about 10 MB. Components that may never evaluate an expression should import it lazily.
"""
