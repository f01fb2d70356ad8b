# Options that shorten the unity builds of g++. They apply to this project's own targets only.
if(NOT CMAKE_UNITY_BUILD OR NOT CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  return()
endif()
# Collect no garbage below 1 GiB. Each collection also walks through the precompiled header.
add_compile_options(--param=ggc-min-heapsize=1048576)
# g++ spends three quarters of its time in the optimiser, which runs on each of Asio's many small functions. With -Os, the passes below take
# much of this time and hardly make the programs smaller. A build for speed (-O2) keeps them.
if(CMAKE_BUILD_TYPE STREQUAL "Release" AND CMAKE_CXX_FLAGS_RELEASE MATCHES "-Os")
  set(passes code-hoisting cprop-registers devirtualize dse expensive-optimizations forward-propagate gcse if-conversion if-conversion2
    ipa-cp ipa-icf ipa-modref ipa-sra lifetime-dse move-loop-invariants partial-inlining rerun-cse-after-loop schedule-insns2 store-merging
    thread-jumps tree-bit-ccp tree-copy-prop tree-dominator-opts tree-dse tree-loop-optimize tree-pre tree-pta tree-reassoc tree-sink
    tree-slsr tree-vectorize tree-vrp)
  list(TRANSFORM passes PREPEND -f OUTPUT_VARIABLE SPILO_ALL_PASSES)  # for a target that must be fast
  list(TRANSFORM passes PREPEND -fno-)
  add_compile_options(${passes})
endif()
