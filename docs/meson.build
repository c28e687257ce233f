# Manual pages and completions: each program writes its own (src/cli/manual.h), so that both have every
# flag that it takes. `benchmark` is not installed, nor are these of it. The texts are the same on every machine, so a
# build for another architecture goes without.
written = []
if meson.can_run_host_binaries() and host_machine.cpu_family() == build_machine.cpu_family()
  shells = {
    'bash': ['@0@.bash', 'bash-completion/completions'],
    'zsh': ['_@0@', 'zsh/site-functions'],
    'fish': ['@0@.fish', 'fish/vendor_completions.d'],
    'powershell': ['@0@.ps1', 'etcd.c'],
  }
  foreach name, program : {'etcd': etcd, 'etcdctl': etcdctl, 'etcdutl': etcdutl, 'benchmark': benchmark}
    written += custom_target(name + '.1', input: 'reference/man' / name + '.1', output: name + '.1',
      build_by_default: true, depends: program,
      command: ['sh', '-c', '"$0" __manual && cat "$1"', program, '@INPUT@'], capture: true,
      install: name != 'benchmark', install_dir: get_option('mandir') / 'man1')
    foreach shell, place : shells
      written += custom_target(name + '-' + shell, output: place[0].format(name), build_by_default: true,
        command: [program, 'completion', shell], capture: true,
        install: name != 'benchmark', install_dir: get_option('datadir') / place[1])
    endforeach
  endforeach
endif
alias_target('programs', etcd, etcdctl, etcdutl, benchmark_link, written)
