# A project that uses the installed libkv, or the one in subprojects/kv. Its sources are copied here.
project('consumer', 'c')

executable('hello', 'hello.c', dependencies: dependency('kv', version: '>= 0.1'))
executable('simulated', 'simulated.c', dependencies: dependency('kvsim'))
