#!/bin/sh
# Installs this folder in /etc/millrace, creates the data directories, checks the result and starts
# the service. Run it as root. It can be repeated, also on a reinstalled or emptied host, and never
# reconfigures a node that has data.
set -euf
umask 022
folder=$(realpath -- "$(dirname -- "$0")")
etc=/etc/millrace
files="ca.pem node.pem server.properties"
cd /

fail() {
  printf 'install.sh: %s\n' "$*" >&2
  exit 1
}

# The value of the key $2 in the file $1. As for the node, the file may be UTF-8 or UTF-16, with any
# line ends and with continued lines, and the key's last line counts.
value() {
  tr -d '\000' <"$1" |
    LC_ALL=C sed -zE 's/\r\n?/\n/g; s/\xef\xbb\xbf|^\xff\xfe|^\xfe\xff//g
      s/(^|\n)[ \t\f]*[#!][^\n]*//g; s/\\\n[ \t\f]*//g' |
    LC_ALL=C sed -nE "s/^\s*$2(\s*[=:]|\s)//p" | tail -n 1
}

# The data directories of a configuration file, one on each line.
data_dirs() {
  list=$(value "$1" 'log\.dirs')
  printf '%s\n' "${list:-$(value "$1" 'log\.dir')}" | tr ',' '\n' | sed 's/^\s*//; s/\s*$//'
}

[ "$(id -u)" = 0 ] || fail "run this as root"
program=$(command -v millrace) || fail "millrace is not on the PATH; install Millrace first"
id millrace >/dev/null 2>&1 || fail "the user millrace does not exist; install Millrace first"

changed=
for file in $files; do
  [ -s "$folder/$file" ] || fail "$folder/$file is missing; copy the whole folder"
  cmp -s "$folder/$file" "$etc/$file" || changed="$changed $file"
done
dirs=$(data_dirs "$folder/server.properties")
case $dirs in
*[\"\']*) fail "write log.dirs in $folder/server.properties without quotes;" \
  "the node would take them for a part of the path" ;;
esac
if printf '%s\n' "$dirs" | grep -qvx '/[A-Za-z0-9/._-]*'; then
  fail "log.dirs needs absolute paths of letters, digits, '.', '_' and '-'"
fi
if [ -n "$changed" ] && [ -e $etc/server.properties ]; then
  data_dirs $etc/server.properties | while read -r dir; do
    [ ! -e "$dir/meta.properties" ] ||
      fail "nothing was changed: this host has a node with data in $dir, and another$changed." \
        "To change that node, edit $etc. To discard it, stop it and move its data away."
  done
fi
for dir in $dirs; do
  [ -d "$(dirname "$dir")" ] || fail "$(dirname "$dir") does not exist; mount the drive first"
  # What `rm -r DIR/*` leaves. The node would replay that WAL under a new identity.
  [ -e "$dir/meta.properties" ] || [ ! -e "$dir/.millrace/wal-0" ] ||
    fail "nothing was changed: $dir is only partly emptied. To start an empty node here, move" \
      "the hidden directory $dir/.millrace away too."
  # The node would take a new directory for a replacement of the drive, and fill its parent.
  for other in $dirs; do
    [ -e "$dir" ] || [ ! -e "$other/meta.properties" ] ||
      fail "nothing was changed: this host has a node with data in $other, but $dir is missing." \
        "Mount its drive. On a new drive, create the directory yourself."
  done
done

mkdir -p $etc
for file in $changed; do
  install --backup=numbered -m 640 -g millrace "$folder/$file" "$etc/$file"
done
for dir in $dirs; do
  # A directory that has other content keeps its owner.
  if [ ! -e "$dir" ] || [ -z "$(ls -A -I lost+found "$dir")" ]; then
    install -d -o millrace -g millrace -m 750 "$dir"
  fi
  echo "$dir is on the file system $(stat -L -c %m "$dir")"
done
runuser -u millrace -- "$program" check --config $etc/server.properties --strict ||
  fail "the node was not started; correct the host or $folder, and run this again"

# The service waits for its drives. It does not require one of several, since it outlives a drive.
mkdir -p /etc/systemd/system/millrace.service.d
{
  echo "# Written by install.sh of millrace cluster init. Add your settings with systemctl edit."
  echo "[Unit]"
  for dir in $dirs; do
    if [ "$dir" = "$dirs" ]; then
      echo "RequiresMountsFor=$dir"
    else
      mount=$(systemd-escape --path --suffix=mount "$(stat -L -c %m "$dir")")
      printf 'Wants=%s\nAfter=%s\n' "$mount" "$mount"
    fi
  done
} >/etc/systemd/system/millrace.service.d/cluster-init.conf
systemctl daemon-reload
# A new cluster forms only when all its voters run, so this must not wait for the node.
systemctl enable --now --no-block millrace
echo "The node is starting; see journalctl -u millrace. You can delete $folder from this host."
