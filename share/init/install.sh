#!/bin/sh
# Installs this folder's settings, certificate and secrets in /etc/synaxis, and starts the machine's services.
# synaxis init wrote this script. Run it as root, and again whenever the folder has changed. It never deletes data.
#
#   install [--force]      --force goes on although the machine has other settings, secrets or data
set -eu
name='{{name}}' host='{{host}}' role='{{role}}'
# The PATH that sudo or su sets may lack the tarball's program, or useradd.
PATH=$PATH:/usr/local/bin:/usr/bin:/usr/sbin:/sbin
etc=/etc/synaxis data=/var/lib/synaxis
begin='# BEGIN synaxis init. Its install script replaces these lines, so put your own after END.'
end='# END synaxis init'

fail() {
    echo "install: $*" >&2
    exit 1
}

refuse() {
    [ "$force" ] || fail "nothing was changed, because $1. $2, or add --force."
}

services() {
    [ ! -d /run/systemd/system ] || systemctl --quiet "$@"
}

is_running() {
    [ -d /run/systemd/system ] && systemctl --quiet is-active "$1"
}

# Replaces a file in /etc/synaxis atomically with standard input. The arguments are its name, mode and group.
put() {
    rm -f "$etc/$1.new"
    (umask 077 && cat >"$etc/$1.new")
    chgrp "$3" "$etc/$1.new"
    chmod "$2" "$etc/$1.new"
    mv "$etc/$1.new" "$etc/$1"
}

has_block() {
    grep -qsx "$end" "$etc/$1"
}

# Prints this folder's settings file, surrounded by the lines that the operator has added to the installed one.
merged() {
    ! has_block "$1" || sed '/^# BEGIN synaxis init/,$d' "$etc/$1"
    echo "$begin"
    cat "$1"
    echo "$end"
    ! has_block "$1" || sed "1,/^$end\$/d" "$etc/$1"
}

# Prints the part of an installed file that this script writes.
own_part() {
    case $1 in
    *.conf | *.env) sed -n "/^# BEGIN synaxis init/,/^$end\$/p" "$etc/$1" ;;
    *) cat "$etc/$1" ;;
    esac
}

# Prints a line of the record `installed` for the text on standard input, without its comments and empty lines.
checksum() {
    echo "$1 $(sed -e '/^#/d' -e '/^$/d' | sha256sum)"
}

# Succeeds if an installed file is neither this folder's, nor what the last run wrote.
is_edited() {
    case $1 in
    *.conf) has_block "$1" || return 1 ;;
    *) [ -e "$etc/$1" ] || return 1 ;;
    esac
    sum=$(own_part "$1" | checksum "$1")
    if [ -e $etc/installed ]; then
        ! grep -qxF "$sum" $etc/installed && [ "$sum" != "$(checksum "$1" <"./$1")" ]
    else
        # Release 0.10.0 kept no record, and wrote the same settings without the password for metrics.
        [ "$sum" != "$(checksum "$1" <"./$1")" ] && [ "$sum" != "$(grep -v ^SYNAXIS_METRICS_ "./$1" | checksum "$1")" ]
    fi
}

# Copies an installed file that is about to be replaced. It overwrites no earlier copy that differs.
keep_copy() {
    copy=$etc/$1.before-init number=1
    while [ -e "$copy" ] && ! cmp -s "$etc/$1" "$copy"; do
        number=$((number + 1))
        copy=$etc/$1.before-init.$number
    done
    cp -p "$etc/$1" "$copy"
    echo "$etc/$1 is replaced, and its previous version is kept as $copy"
}

put_settings() {
    has_block "$1" || [ ! -e "$etc/$1" ] || keep_copy "$1" >/dev/null # It is usually the package's own file.
    text=$(merged "$1")
    printf '%s\n' "$text" | put "$1" 640 synaxis
}

# Prints the members in a settings file, one per line.
members() {
    sed -n 's/^CLUSTER_NODES=//p' "$1" | tr , '\n'
}

# Prints the settings on standard input that a running process would need a restart for.
needing_restart() {
    grep -v -e '^CLUSTER_NODES=' -e '^#' -e '^$'
}

check_machine() {
    [ "${old_name:-$name}" = "$name" ] || refuse "this machine is $old_name, not $name" "Use the folder of $old_name"
    for file in tls/ca.crt password gateway-secret metrics-password; do
        [ ! -e $file ] || [ ! -e "$etc/$file" ] || cmp -s $file "$etc/$file" ||
            refuse "$etc/$file differs from this folder's" "Check that the folder belongs to this cluster"
    done
    # The package's own synaxis.conf sets only DATA_DIR.
    if ! has_block "$conf" && grep -qsv -e '^#' -e '^$' -e "^DATA_DIR=$data\$" "$etc/$conf"; then
        refuse "$etc/$conf was written by hand" "Move it away"
    fi
    for file in $files; do
        # Without a record, a renewal or a new member looks like an edit, so these files are copied instead.
        case $file in tls/* | machines) [ -e $etc/installed ] || continue ;; esac
        ! is_edited "$file" || refuse "$etc/$file differs from this folder's, and may have been edited by hand" \
            "Undo the edit (your own settings belong after the line END, or in nodes.conf)"
    done
    # Only a node's data directory has the file IDENTITY. A standby creates it when it is promoted.
    if [ "$old_role $role" = 'standby node' ]; then
        [ -e "$data/IDENTITY" ] || refuse "this standby has not been promoted" "Run synaxis promote"
    elif [ "$old_role $role" != 'node node' ] && [ -e "$data/IDENTITY" ]; then
        refuse "$data has a node's data" "If you no longer need that node, stop it and move its data away"
    fi
}

# Prints the addresses of this machine's name, without loopback. The arguments are options of getent.
addresses() {
    getent "$@" ahosts "$host" 2>/dev/null | grep -v -e '^127\.' -e '^::1 '
}

# The name may not have resolved where synaxis init ran. Debian's /etc/hosts maps it to 127.0.1.1, which hides DNS.
check_address() {
    found=$(addresses || addresses -s dns) || return 0
    ! echo "$found" | grep -q '^[0-9.]* ' || return 0
    if [ "$(merged "$conf" | sed -n 's/^NODE_HOST=//p' | tail -n 1)" = 0.0.0.0 ] ||
        { [ $role = standby ] && merged standby.env | grep ^STANDBY_HTTP= | tail -n 1 | grep -qF =0.0.0.0:; }; then
        refuse "$host has only IPv6 addresses, and this machine would listen on IPv4" \
            "Put NODE_HOST=:: into nodes.conf, and run synaxis init again"
    fi
}

create_account() {
    if id synaxis >/dev/null 2>&1; then
        return
    elif command -v useradd >/dev/null; then
        useradd --system --user-group synaxis
    else
        addgroup -S synaxis
        adduser -S -G synaxis synaxis
    fi
}

# Services stop before the files change, so that repeating an interrupted run still starts them with the new files.
stop_outdated_services() {
    case "$old_role $role" in
    'standby standby') services stop synaxis-standby synaxis-archive ;;
    'standby '*) services disable --now synaxis-standby synaxis-archive ;;
    'node node') ;;
    'node '*) services disable --now synaxis synaxis-backup.timer ;;
    'gateway gateway')
        # A restart closes the applications' connections, so only a move to entirely new nodes causes one.
        members "$conf" | grep -qxF "$(members "$etc/$conf")" || services stop synaxis-gateway
        ;;
    'gateway '*) services disable --now synaxis-gateway ;;
    esac
}

put_files() {
    for folder in $etc $etc/tls; do
        [ -d "$folder" ] || mkdir -m 755 "$folder"
    done
    for file in $files; do
        ! is_edited "$file" || keep_copy "$file"
    done
    for file in tls/ca.crt "tls/$name.crt" machines; do
        [ ! -e "$file" ] || put "$file" 644 synaxis <"./$file"
    done
    for file in "tls/$name.key" $secrets; do
        put "$file" 640 synaxis <"./$file"
    done
    put_settings "$conf"
    [ $role != standby ] || put_settings standby.env
    if [ $role != gateway ]; then
        [ -e "$etc/backup.env" ] || put backup.env 600 root </dev/null
        for folder in $data /var/backups/synaxis; do
            [ -d "$folder" ] || install -d -m 700 -o synaxis -g synaxis "$folder"
        done
    fi
    for file in $files; do checksum "$file" <"./$file"; done | put installed 600 root
    # Only a new node gets the timer, so that one that the operator has disabled stays disabled. The role is recorded
    # afterwards, so that repeating an interrupted run still enables it.
    [ $role != node ] || [ "$old_role" = node ] || services enable --now synaxis-backup.timer
    echo "$name $role" | put role 644 synaxis
}

explain_without_systemd() {
    echo "$name is installed. This machine has no systemd, so have your supervisor run this as user synaxis:"
    case $role in
    node)
        echo "  synaxis server --config $etc/$conf"
        echo "  synaxis backup --dir /var/backups/synaxis --keep 7    # once a day"
        ;;
    gateway) echo "  synaxis gateway --config $etc/$conf" ;;
    standby)
        echo "  synaxis backup --follow /var/backups/synaxis/archive"
        echo "  synaxis restore /var/backups/synaxis/archive --follow --config $etc/$conf --http $(sed -n 's/^STANDBY_HTTP=//p' standby.env)"
        ;;
    esac
}

# Starts a service, or makes a running one reload its certificate.
start() {
    if is_running "$1"; then
        services reload "$1"
        [ "$old_settings" = "$(needing_restart <"$etc/$conf")" ] ||
            echo "The settings have changed, and apply after: systemctl restart $1"
    fi
    services enable --now "$@" || fail "$1 did not start. Read the reason with: journalctl -u $1"
}

case "$*" in
'') force='' ;;
--force) force=yes ;;
*) echo "usage: install [--force]" >&2 && exit 2 ;;
esac
[ "$(id -u)" = 0 ] || fail "only root can install the settings. Run this script with sudo."
command -v synaxis >/dev/null || fail "synaxis is neither in PATH nor in /usr/local/bin. Install the package or the tarball first."
cd "$(dirname "$0")"
umask 022
case $role in
gateway) conf=gateway.conf secrets=gateway-secret files='' ;;
*) conf=synaxis.conf secrets='gateway-secret password metrics-password' files=machines ;;
esac
[ $role != standby ] || files="$files standby.env"
files="$files $conf $secrets tls/ca.crt tls/$name.crt tls/$name.key"
for file in $files; do
    [ -s "$file" ] || fail "nothing was changed, because this folder lacks $file. Copy the folder again."
done
old_name='' old_role='' old_settings=''
[ ! -e $etc/role ] || read -r old_name old_role <$etc/role
[ ! -e $etc/$conf ] || old_settings=$(needing_restart <$etc/$conf) || true

check_machine
[ $role = gateway ] || check_address
create_account
services daemon-reload
stop_outdated_services
put_files
if [ $role = spare ]; then
    echo "$name is installed, and runs nothing until its standby is promoted"
elif [ ! -d /run/systemd/system ]; then
    explain_without_systemd
else
    case $role in
    node)
        start synaxis
        is_running synaxis-backup.timer || echo "This node takes no nightly backups until: systemctl enable --now synaxis-backup.timer"
        ;;
    gateway) start synaxis-gateway ;;
    standby) start synaxis-standby synaxis-archive ;;
    esac
    echo "$name runs as a $role"
fi
