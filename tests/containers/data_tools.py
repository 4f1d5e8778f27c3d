"""The steps of e2e.py that run the data tools inside a node's container, whose root file system is read-only."""
from project import Project

# The standard streams and gzip need a temporary file.
EXPORT_AND_IMPORT = '''
synaxis cache set exported kept
synaxis export dump.rdb.gz --partial
synaxis export - --partial >dump.rdb
for source in dump.rdb.gz -; do
    synaxis cache set exported changed
    synaxis import "$source" --replace <dump.rdb
    synaxis cache get exported | grep kept
done
rm dump.rdb dump.rdb.gz
'''
ARCHIVE_AND_RESTORE = '''
cd "$(mktemp -d)"
synaxis backup all.backup
synaxis backup --follow archive &
until ls archive/base-*.backup 2>/dev/null; do kill -0 $!; sleep 0.1; done
kill $!
wait $!
for source in all.backup archive; do
    SYNAXIS_DATA_DIR=$PWD/from-$source synaxis restore "$source"
done
rm -r "$PWD"
'''


def check(project: Project, container: str) -> None:
    for script in EXPORT_AND_IMPORT, ARCHIVE_AND_RESTORE:
        project.run('docker', 'exec', container, 'sh', '-exc', script, timeout=180)
