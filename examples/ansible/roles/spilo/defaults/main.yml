---
spilo_cluster: demo
# On the control machine. It has the CA and the passwords: keep it secret, and keep a copy.
spilo_directory: "{{ inventory_dir }}/{{ spilo_cluster }}"
spilo_create_options: []  # such as [--repository, /mnt/backups]
spilo_install_options: []  # such as [--allow-old-etcd]

# The package on the control machine. Empty: the machines have it already.
spilo_deb: ""
spilo_packages: [postgresql, etcd-server, etcd-client, pgbackrest]
# Debian starts these sample services when it installs their packages.
spilo_sample_services: {postgresql: postgresql, etcd-server: etcd}

# Seconds to wait for a healthy cluster, for running work, and for a reboot.
spilo_timeout: 600
