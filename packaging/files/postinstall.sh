#!/bin/sh
set -e
# systemd creates it as well. This is for servers that are started in another way.
[ -d /var/lib/weir ] || install -d -o weir -g weir -m 0750 /var/lib/weir
passwords=/etc/weir/passwords.conf
if [ ! -e $passwords ]; then
	# The server and a shell can both read these lines.
	(
		umask 027
		for name in APP_PASSWORD ADMIN_PASSWORD; do
			echo "$name=\"$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n')\""
		done >$passwords.new
	)
	chgrp weir $passwords.new
	mv $passwords.new $passwords
	echo "Created $passwords with random passwords for the users app and admin of the packaged weir.conf"
fi
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
	if systemctl is-active --quiet weir; then
		echo "Weir keeps running the old version until you run: systemctl restart weir"
	else
		echo "Weir is installed. To start it, run: systemctl enable --now weir"
		if [ -d /var/lib/nats/jetstream ]; then
			echo "This machine has streams of nats-server in /var/lib/nats. To take them over, see /usr/share/doc/weir/docs/migration.md"
		fi
		echo "To try a cluster on this machine, run: weir dev. The manual is in /usr/share/doc/weir."
	fi
fi
