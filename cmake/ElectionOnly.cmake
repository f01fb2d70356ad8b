# The libraries for SPILO_ELECTION_ONLY. They have the names of the complete libraries, but only the files that LeaderElection and the stores
# need. A new file belongs here only if one of these files uses it: the tests packaging_election_only* then fail to link.
spilo_component(core FOLDERS core FILES model/spelling.cpp model/wall_time.cpp model/written_values.cpp PUBLIC Boost::headers fmt::fmt PRIVATE Boost::json)
spilo_component(runtime
  FILES os/account.cpp os/file_system.cpp os/forks.cpp ports/clock.cpp ports/dcs.cpp runtime/call_set.cpp runtime/cancellation.cpp runtime/election.cpp
        runtime/lease_keeper.cpp runtime/pause.cpp runtime/signal.cpp runtime/system_clock.cpp runtime/with_deadline.cpp
  PUBLIC spilo_core Threads::Threads)
# The stores' URLs, without the reading of files.
spilo_component(config
  FILES config/address.cpp config/read_store.cpp config/reporter.cpp config/section.cpp config/settings_table.cpp config/store_plugins.cpp
        config/store_registry.cpp config/store_settings.cpp config/store_url.cpp
  PUBLIC spilo_runtime PRIVATE ${CMAKE_DL_LIBS})
spilo_component(net
  FILES net/certificate.cpp net/connection.cpp net/http_client.cpp net/http_values.cpp net/server_choice.cpp
  PUBLIC spilo_runtime PRIVATE OpenSSL::SSL OpenSSL::Crypto Boost::url)
# Kubernetes reads a kubeconfig, and the keys of members.
spilo_component(for_kubernetes
  FILES config/yaml_mistake.cpp config/yaml_parse.cpp config/yaml_scalar.cpp model/cluster_view.cpp model/codec.cpp model/codec_messages.cpp
        model/slot_name.cpp model/sync_names.cpp model/tags.cpp model/wal_padding.cpp os/read_file.cpp os/spawn.cpp
  PUBLIC spilo_net PRIVATE yaml-cpp)
spilo_component(front FILES ${front_files} PUBLIC spilo_stores)
spilo_component(election FILES front/leader_election.cpp PRIVATE spilo_front)
target_compile_definitions(spilo_election PRIVATE SPILO_ELECTION_ONLY)
