# A line in commands.def is enough for a command that has a file of its name.
fs = import('fs')
command_sources = {}
foreach directory : ['etcdctl', 'etcdutl']
  sources = []
  foreach line : fs.read(directory / 'commands.def').split('\n')
    if line.startswith('COMMAND(')
      source = directory / line.split('(')[1].split(')')[0] + '.c'
      if fs.exists(source)
        sources += files(source)
      endif
    endif
  endforeach
  command_sources += {directory: sources}
endforeach

# One library each, in dependency order.
subdir('backup_service')
subdir('common')
subdir('etcdutl')
subdir('etcdctl')
