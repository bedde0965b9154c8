#!/bin/sh
set -e
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
fi
# Messages stay when the package goes, unless dpkg is told to purge it. The user that they belong to stays in any case.
if [ "$1" = purge ]; then
	rm -rf /var/lib/weir
	rm -f /etc/weir/passwords.conf
fi
