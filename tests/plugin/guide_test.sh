#!/usr/bin/env bash
# guide_test.sh BIN: follows backends/plugin/README.md in an empty folder. Then breaks the guide's
# plug-in in several ways, which spiloctl must report. Run it through with_pgstore.sh.
set -euo pipefail
PATH=$1:$PATH
here=$(cd "$(dirname "$0")" && pwd)
work=$(mktemp -d /tmp/spilo-guide-XXXXXX)
trap 'rm -rf "$work"' EXIT
cd "$work"
pgstore_path=$SPILO_STORE_PATH

guide=$here/../../backends/plugin/README.md
blocks() { sed -n "/^\`\`\`$1\$/,/^\`\`\`\$/{/^\`\`\`/!p}" "$guide"; }
fails_with() { # fails_with STATUS PATTERN ARGUMENT…
  local status=0 output
  output=$(spiloctl "${@:3}" 2>&1) || status=$?
  # shellcheck disable=SC2053
  [[ $status = "$1" && $output == *$2* ]] && echo "ok: $2" && return
  printf 'FAILED: expected status %s and "%s", got %s:\n%s\n' "$1" "$2" "$status" "$output"
  exit 1
}
build() { # build NAME ARGUMENT…
  # shellcheck disable=SC2046
  cc -shared -fPIC -I. $(pkg-config --cflags spilo-c) "${@:2}" -o "$1.so"
  chmod go-w "$1.so"
  printf 'store_plugin: %s\n%s: {path: %s}\n' "$1" "$1" "$work/records" >"$1.yml"
}
plant() { build "$1" "$here/faulty.c" "-DMISTAKE=$2"; }

blocks c >files.c
eval "$(blocks sh)"
[ -z "$(ls records)" ] || { echo "FAILED: check-store has left $(ls records)"; exit 1; }

plant unconditional put=put_unconditionally
fails_with 4 'FAILED      record_writes: guarantee 1' -c unconditional.yml check-store record_writes
plant repeating put=put_again
fails_with 4 'FAILED      record_conflicts: guarantee 4*repeat a put' -c repeating.yml check-store \
  record_conflicts
[ -z "$(ls records)" ] || { echo "FAILED: failed checks have left $(ls records)"; exit 1; }
plant restless wait=wait_not
fails_with 4 'FAILED      record_wait*again and again' -c restless.yml check-store record_wait
plant stale get=get_stale
fails_with 4 'FAILED      record_reads: guarantee 1' -c stale.yml check-store record_reads

finds() { # finds CHECK PATTERN NAME OPTION…: this plug-in has a folder of its own
  build "$3" "$here/faulty.c" "${@:4}"
  mkdir "$3"
  sed -i "s,/records,/$3," "$3.yml"
  fails_with 4 "FAILED      $1*$2" -c "$3.yml" check-store "$1"
}
# A missed change shows only at the time limit, so these run beside the others.
finds record_wait 'a creation only after' updates -DMISTAKE=wait=wait_for_updates &
waiting=($!)
finds record_wait 'into the call' gap -DMISTAKE=wait=wait_with_gap &
waiting+=($!)
plant polling wait=wait_by_polling
spiloctl -c polling.yml check-store record_wait
finds record_races 'expect no record' looking -DMISTAKE=put=put_after_look
finds record_races '' unshared -Dflock=lock_in_process
finds record_history 'version' torn -DMISTAKE=get=get_torn
finds record_size 'lines' trimmed -DMISTAKE=put=put_trimmed
finds record_names 'another record' lowercase -DMISTAKE=put=put_lowercase
finds record_handles 'was closed' forgetful -DMISTAKE=close=close_and_forget
finds record_versions 'has returned' counting -Dgetentropy=count_in_process
finds record_remove 'an old version' removing -DMISTAKE=remove=remove_unconditionally
finds record_list 'no record with this prefix' globbing -DMISTAKE=list=list_by_pattern
finds record_list 'all pages' paged -DMISTAKE=list=list_one_page
for job in "${waiting[@]}"; do wait "$job"; done

validation() { # validation PLUG-IN SECTION: prints what spilod and the router say
  printf 'scope: demo\nname: n1\nstore_plugin: %s\n%s: {%s}\n' "$1" "$1" "$2" >node.yml
  cat >>node.yml <<END
restapi: {listen: '127.0.0.1:8008'}
postgresql:
  listen: 127.0.0.1:5432
  data_dir: $work/data
  authentication:
    superuser: {username: postgres, password: one}
    replication: {username: replicator, password: two}
    router: {password: three}
router: {access: [host all all 127.0.0.1/32 scram-sha-256]}
END
  spilod --validate-config -i node.yml 2>&1 || true
  spilo-router --validate-config node.yml 2>&1 || true
}
refusals() { # refusals COUNT SENTENCE PLUG-IN SECTION
  local said
  said=$(validation "${@:3}")
  [ "$(grep -c "error: $3: the plug-in refuses.*$2" <<<"$said")" = "$1" ] && return
  printf 'FAILED: expected %s refusals of %s, got:\n%s\n' "$1" "$4" "$said"
  exit 1
}
refusals 0 '' files "path: $work/records"
refusals 2 'must name a directory' files "paht: $work/records"
SPILO_STORE_PATH=$pgstore_path refusals 0 '' pgstore 'host: 127.0.0.1, port: 1'
SPILO_STORE_PATH=$pgstore_path refusals 2 'accept `hots`' pgstore 'hots: 127.0.0.1'

fails_with 2 "no plug-in missing.so in $work*SPILO_STORE_PATH" -d missing://x list demo
plant later interface_version=7
fails_with 1 "$work/later.so*version 7*version 1; build it with" -c later.yml list demo
plant lacking put=NULL
fails_with 1 'lacks the function `put`' -c lacking.yml list demo
build nameless files.c -Dspilo_store_entry=other
fails_with 1 'does not export the function spilo_store_entry; define' -c nameless.yml list demo
build unlinked files.c -Dgetentropy=no_such_function
fails_with 1 'no_such_function; install the libraries' -c unlinked.yml list demo
echo 'store_plugin: ../files' >path.yml
fails_with 1 'it is no path' -c path.yml list demo
echo 'store_plugin: files' >bare.yml
fails_with 1 'needs the section `files`' -c bare.yml list demo
SPILO_STORE_PATH=. fails_with 1 'must be an absolute path' -c store.yml list demo
for writable in "$work/files.so" "$work"; do
  chmod o+w "$writable"
  fails_with 1 "run \`chmod go-w $writable\`" -c store.yml list demo
  chmod o-w "$writable"
done
mkdir -m 1777 open
ln -s "$work/files.so" open/
SPILO_STORE_PATH=$work/open fails_with 1 "chmod go-w $work/open" -c store.yml list demo
