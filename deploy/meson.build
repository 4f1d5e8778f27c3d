# What is installed beside the program. The manual's pages are in the program itself: GET /docs/.
share = get_option('prefix') / get_option('datadir')
install_man('../docs/man/synaxis.1', '../docs/man/synaxis-bench.1', '../docs/man/synaxis-cache.1', '../docs/man/synaxis-lock.1', '../docs/man/synaxis-queue.1',
  '../docs/man/synaxis-session.1', '../docs/man/synaxis-user.1', '../docs/man/synaxis.conf.5')
install_data('../LICENSE', '../CHANGELOG.md', install_dir : share / 'doc/synaxis')
install_data('synaxis.conf', 'backup.env', install_dir : share / 'doc/synaxis/examples')
install_data('ship-archive.sh', install_dir : share / 'synaxis', install_mode : 'rwxr-xr-x')
install_data('../docker/monitoring/rules/synaxis.yml', install_dir : share / 'synaxis/prometheus')
install_subdir('../docker/monitoring/grafana/dashboards', install_dir : share / 'synaxis/grafana')

version = configuration_data({'VERSION' : meson.project_version()})
configure_file(input : '../share/openapi.json', output : 'openapi.json', configuration : version, install_dir : share / 'synaxis')

zsh_dir = get_option('zsh_completion_dir') != '' ? get_option('zsh_completion_dir') : share / 'zsh/site-functions'
foreach shell, place : {'bash' : ['synaxis', share / 'bash-completion/completions'], 'zsh' : ['_synaxis', zsh_dir], 'fish' : ['synaxis.fish', share / 'fish/vendor_completions.d']}
  custom_target('completion-' + shell, output : place[0], command : [synaxis_exe, 'completion', shell], capture : true, install : true, install_dir : place[1], install_tag : 'runtime')
endforeach

unit_dir = get_option('systemd_unit_dir') != '' ? get_option('systemd_unit_dir') : get_option('prefix') / 'lib/systemd/system'
foreach unit : ['synaxis.service', 'synaxis-gateway.service', 'synaxis-backup.service', 'synaxis-backup.timer', 'synaxis-archive.service',
  'synaxis-standby.service']
  configure_file(input : 'systemd' / unit, output : unit, capture : true, install_dir : unit_dir,
    command : ['sed', 's|/usr/bin/synaxis|' + get_option('prefix') / get_option('bindir') / 'synaxis|', '@INPUT@'])
endforeach
