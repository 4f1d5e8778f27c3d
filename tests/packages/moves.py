"""Follows docs/scaling.md and docs/standby.md on the cluster that docs/install.md built."""
from machines import Machine, Machines
from manual import administer, know_each_other
from support.recipes import manual

AT_THE_GATEWAY = "ssh root@app1 'REDISCLI_AUTH=$(cat) redis-cli -p 7379 GET price' <~/cluster/password | grep -x 10"


def add_machines(lab: Machines, names: list[str], package: str) -> list[Machine]:
    machines = [lab.start(name) for name in names]
    know_each_other([lab.all['admin'], *machines])
    for machine in machines:
        machine.give(package, '/srv')
        machine.run('apt-get install -y ./synaxis_*.deb')
    return machines


def main_processes(lab: Machines) -> list[str]:
    return [lab.all[name].run('pgrep -x synaxis') for name in ('n1', 'n2', 'app1')]


def replace_a_node(lab: Machines, package: str) -> None:
    """Replaces the dead n3 with n4, which restarts no other process, and then restarts n1 as in a rolling restart."""
    before = main_processes(lab)
    lab.destroy('n3')
    [added] = add_machines(lab, ['n4'], package)
    administer([lab.all['admin']], 'docs/scaling.md')
    assert main_processes(lab) == before
    assert added.run('synaxis cache get price') == '10'
    lab.all['n1'].run(manual('docs/operating.md', 'until synaxis status'))
    lab.all['admin'].wait('the key', AT_THE_GATEWAY)


def switch(lab: Machines, package: str) -> None:
    admin = lab.all['admin']
    standby, *_ = add_machines(lab, ['s1', 's2', 's3'], package)
    administer([admin], 'docs/standby.md', end='## A planned switch')
    assert 'synaxis_standby_lag_seconds' in admin.run('curl -s http://s1:8001/metrics')
    administer([admin], 'docs/standby.md', '## A planned switch')
    admin.wait('the key', AT_THE_GATEWAY)
    assert 'alice' in standby.run('synaxis lock info report')
    assert standby.says('systemctl is-enabled synaxis synaxis-standby synaxis-archive')[1].split() == ['enabled', 'disabled', 'disabled']
    standby.run('systemctl start synaxis-backup')
