"""Discovery, OpenAPI and version documents.

discovery, priorities                                  API discovery, /version and the order of groups and versions
openapi, openapi_parts                                 OpenAPI documents, assembled from cached parts
openapi_schemas, openapi_custom                        schema definitions of built-in and custom resources
openapi_paths, openapi_operations, openapi_rendering   paths and operations, and their v2 and v3 forms
"""
