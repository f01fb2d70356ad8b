---
spilo_is_node: "{{ inventory_hostname in groups.spilo_nodes }}"
spilo_bundle: "{{ inventory_hostname if spilo_is_node else 'app_router' }}"
spilo_machines: >-
  {{ groups.spilo_nodes | zip(groups.spilo_nodes | map('extract', hostvars, 'spilo_address'))
     | map('join', '=') | list }}
