# shellcheck shell=sh disable=SC2154
# Reports the user of the login, before sudo. Variables: begins.
echo "$begins"
echo "user=$(id -un)"
echo "address=$(echo "${SSH_CONNECTION:-}" | cut -d' ' -f3)"
if [ "$(id -u)" = 0 ]; then
    echo privilege=root
elif ! has sudo; then
    echo privilege=none
elif sudo -k -n true >/dev/null 2>&1; then
    echo privilege=sudo
else
    echo privilege=password
fi
echo end=yes
