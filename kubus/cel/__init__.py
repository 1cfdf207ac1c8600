"""The Common Expression Language (CEL), as used by custom resource validation rules and admission policies.

    environment   `Environment(variables)` compiles an expression to a `Program`
    program       evaluation of a compiled expression within cost limits
    declared      types and maximum sizes of values, derived from a schema
    typecheck     compilation against declared types, which finds misspelled fields when a rule is created
    compiler/     the lexer, parser, macros and type checker
    evaluation/   the interpreter, which tracks runtime cost as Kubernetes does
    library/      the CEL extension functions and the Kubernetes libraries
    cost/         static cost estimation, runtime costs and limits

This package loads Protobuf and RE2. Components that may never evaluate an expression import it lazily.
"""
