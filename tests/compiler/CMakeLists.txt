# g++ can run a co_await that && or || should skip. This checks the forms that our code uses: see libspilo/contributing.md.
spilo_test(compiler_tests SOURCES coroutine_shapes_test.cpp LIBS spilo_runtime OPTIMISED LABELS unit sanitized)
