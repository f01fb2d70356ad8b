#!/usr/bin/env bash
# demo_test.sh SOURCE_DIR BUILD_DIR: runs the demonstration with podman and the compose file. image_test.sh runs it without an engine.
set -euo pipefail
# shellcheck source=podman.sh
source "$1/tests/appliance/podman.sh"
load_images
DOCKER_HOST=unix://$work/none.sock SPILO_IMAGE=spilo-appliance "$appliance/demo.sh" podman
