#!/bin/sh
# Creates the first user, unless the volumes of an earlier installation already hold users.
set -eu

users=$(keystead user list --json --timeout 60)
case $users in
*'"name"'*) echo "the grid already has users" ;;
*) keystead user create "$ADMIN_NAME" --grant admin --password-stdin --timeout 60 </etc/keystead/admin/password ;;
esac
