"""The built-in admission plugins. `settings` selects the optional ones, and `admission.table` lists them all."""
