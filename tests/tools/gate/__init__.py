"""The release gate, which runs the tier `long` in units with fixed seeds, and the search, which tries fresh seeds.

units      the list of units
unit       what a unit is, and which tests belong to it
plugin     pytest's option `--unit`
execution  runs one unit, and judges its report
record     the saved results, and the order in which units are due
search     runs the seeded units with fresh seeds, and the fuzzers
"""
