#cloud-config
# User data of the hosts that join the cluster which first.yaml has begun, as ${role}.

packages: [awscli, ca-certificates, curl]
package_update: true

runcmd:
  - - sh
    - -euxc
    - |
      curl --fail --silent --show-error --location --retry 10 --output /root/rcon.deb '${package_url}'
      echo '${package_sha256}  /root/rcon.deb' | sha256sum --check
      # For `aws ssm start-session`, which Debian's image knows nothing of.
      curl --fail --silent --show-error --location --retry 10 --output /root/shell.deb \
          "https://s3.${region}.amazonaws.com/amazon-ssm-${region}/latest/debian_$(dpkg --print-architecture)/amazon-ssm-agent.deb"
      DEBIAN_FRONTEND=noninteractive apt-get install --yes /root/rcon.deb /root/shell.deb
      rconctl doctor
      # Nothing from here on is shown: the output of this script is in a log.
      set +x
      # The first host may take some minutes more.
      for attempt in $(seq 120); do
          token=$(aws --region '${region}' ssm get-parameter --name '/rcon/${cluster}/${role}' --with-decryption --query Parameter.Value --output text 2>/dev/null) && break
          sleep 5
      done
      RCON_JOIN_TOKEN=$token rconctl swarm join '${first}:2377'
