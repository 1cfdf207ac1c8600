"""Mutation testing: plants one small mistake at a time in the product, and lists those that no test notices.

    subjects.py     the files that are mutated, and their tests
    mutants.py      the mistakes
    runner.py       runs the tests that reach a mistake, in a forked process

mutmut does not fit, because it skips decorated functions, such as bus methods and properties, and never deletes a
call, such as that of `os.fsync`. Cosmic Ray starts pytest and runs all tests for each mutant.
"""
