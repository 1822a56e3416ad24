# shellcheck shell=bash
# Python and pip, which finds the application's packages in /wheels.
packages python3-pip tzdata
ln -s python3 usr/bin/python
rm -f usr/lib/python3*/EXTERNALLY-MANAGED
chroot . /usr/bin/python3 -m compileall -q usr/lib/python3.*
/usr/bin/python3 -m pip download --quiet --only-binary :all: --dest wheels --requirement "${application:?}/source/requirements.txt"
printf '%s\n' '[global]' 'no-index = true' 'find-links = /wheels' >etc/pip.conf
instructions 'CMD ["python"]'
