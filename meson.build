# libkv as a subproject of another Meson project. It provides dependency('kv') and dependency('kvsim'), as static
# libraries. The Makefile builds the tests, and installs.
project('kv', 'c',
  version: run_command('sh', 'build-aux/version', check: true).stdout().strip(),
  meson_version: '>= 0.56')

needs = [
  dependency('libzstd'),
  dependency('libxxhash'),
  dependency('threads'),
  meson.get_compiler('c').find_library('dl', required: false),
]
defines = []
tcp = get_option('cluster') and get_option('tcp')
if tcp
  needs += dependency('libuv')
else
  defines += '-DKV_WITHOUT_TCP'
endif
tls = tcp and get_option('tls')
if tls
  needs += dependency('openssl')
else
  defines += '-DKV_WITHOUT_TLS'
endif
encryption = get_option('encryption')
if encryption == 'true' or (encryption == 'auto' and tls)
  needs += dependency('libcrypto')
  defines += '-DKV_WITH_ENCRYPTION'
endif

public = include_directories('include', 'bindings/cpp')
system = host_machine.system() == 'windows' ? 'windows' : 'posix'
private = include_directories('lib', 'lib/system/base' / system, 'lib/system/os' / system,
  'transport', 'transport' / system)
parts = []
foreach name : [get_option('cluster') ? 'kv' : 'small', 'sim']
  package = name == 'sim' ? 'kvsim' : 'kv'
  parts = [static_library(package,
    run_command('sh', 'build-aux/sources', name, system, check: true).stdout().split(),
    c_args: ['-D_GNU_SOURCE', '-D_FILE_OFFSET_BITS=64'] + defines,
    include_directories: [public, private],
    dependencies: needs,
    gnu_symbol_visibility: 'hidden',
    override_options: ['c_std=c2x', 'unity=off'], # Meson before 1.4 knows C23 only by this name
    pic: true,
    build_by_default: false)] + parts
  meson.override_dependency(package, declare_dependency(link_with: parts, include_directories: public))
endforeach
