# Sourced by other scripts: runs long commands so that a person sees that they work.

# with_progress COMMAND…: prints the command's latest step every ten seconds, and its whole output only if it fails.
with_progress() {
  local log status
  log=$(mktemp)
  { "$@" 2>&1 | show_steps "$log"; status=${PIPESTATUS[0]}; } || :
  [ "$status" = 0 ] || cat "$log" >&2
  rm -f "$log"
  return "$status"
}
show_steps() { # show_steps LOG
  local line step=working began=$SECONDS shown=$SECONDS
  while :; do
    if IFS= read -rt 1 line; then
      printf '%s\n' "$line" >>"$1"
      if [[ $line =~ ^\[([0-9]+)/([0-9]+)\] ]]; then step="${BASH_REMATCH[1]} of ${BASH_REMATCH[2]} steps are done" # Ninja
      elif [[ $line =~ ^(Unpacking|Setting\ up)\ [^\ ]+ ]]; then step=${BASH_REMATCH[0]}; fi                        # apt
    else
      local status=$? # above 128: no complete line within that second
      printf '%s' "$line" >>"$1"
      [ $status -gt 128 ] || return 0
    fi
    [ $((SECONDS - shown)) -ge 10 ] || continue
    shown=$SECONDS
    printf '%4d s: %s\n' $((SECONDS - began)) "$step"
  done
}

# configure_preset PRESET [OPTION…]. After a plain `cmake -B build`, that directory has another generator than the preset. CMake refuses to change the
# generator, so the directory is then configured from scratch.
configure_preset() {
  local fresh=()
  [ "$1" != default ] || [ -e build/build.ninja ] || fresh=(--fresh)
  with_progress cmake "${fresh[@]}" --preset "$@"
}

# Prints how many compilers can run at a time: one for each processor, if each one gets 2 GiB of memory, also within a container's limit.
compile_jobs() {
  local jobs bytes
  jobs=$(nproc)
  for bytes in "$(awk '/^MemAvailable:/ { printf "%.0f", $2 * 1024 }' /proc/meminfo)" \
    "$(cat /sys/fs/cgroup/memory.max /sys/fs/cgroup/memory/memory.limit_in_bytes 2>/dev/null)"; do
    [[ ! $bytes =~ ^[0-9]+$ ]] || [ $((bytes >> 31)) -ge "$jobs" ] || jobs=$((bytes >> 31))
  done
  echo $((jobs < 1 ? 1 : jobs))
}
