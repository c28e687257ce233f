cli_lib = static_library('cli', files(
  'advice.c',
  'command.c',
  'command_complete.c',
  'command_help.c',
  'command_repeat.c',
  'environment.c',
  'humanize.c',
  'manual.c',
  'pflag.c',
  'secret_args.c',
  'srv_endpoints.c',
  'staged_file.c',
  'urfave.c',
), include_directories: inc, c_args: '-DRELEASE="@0@"'.format(meson.project_version()))

cli_dep = declare_dependency(link_with: cli_lib, dependencies: [env_dep, m_dep])

units += [
  ['manual', files('manual_test.c'), cli_dep],
  ['pflag', files('pflag_test.c'), cli_dep],
  ['urfave', files('urfave_test.c'), cli_dep],
]
