"""The CEL front end, which turns source text into a checked AST. Error messages match those of cel-go.

Kubus has its own because `cel-python` and `common-expression-language` offer no type checker, and `cel-expr-python` has
no source distribution.

syntax        the unchecked AST, its size limits, and the format of error messages
lexer         tokens and the values of literals
parser        the grammar
expansion     macros, such as `has` and `all`
static_types  types, and their derivation from a schema
inference     unification of types, and overload resolution
type_checker  name resolution and type checking; writes the AST that `kubus.cel.tree` reads
"""
