"""Build an image from a directory and its Dockerfile, with only containerd and the node's OCI runtime.

build_command              the entry point: from a build context to the nodes or an archive
dockerfile                 finds and parses the Dockerfile, and divides it into stages
instructions, triggers     validate instructions and ONBUILD triggers
builder                    builds the required stages in order, and looks up their layers in the cache
steps                      executes the instructions of one stage
context                    the build context, its ignore file, and the detection of changed files
copy_instruction, sources  COPY and ADD, and the selection of their source files
urls, downloads            URLs in ADD
permissions                USER, --chown and --chmod
nodes, node_client         take base images from the nodes, and give them the finished image
bases, logins              pull a base image with the credentials of `docker login`
image, files, entries      an image under construction, its file tree and its files
listings                   read the directories of a layer on demand
layers, tar_headers        write and read layers
archive_writer             writes the archive for `--output` and Docker
runner, container          execute RUN in a container
mounts, runtime_mounts     parse and prepare `RUN --mount`
build_secrets              reads and provides `--secret`
loop                       the event loop for the calls to containerd
cache                      stores layers for later builds
stale_builds               cleans up after killed builds
watch                      waits for edits, for `--watch`
image_commands             `kubus image import`, `list` and `remove`
prune_plan, prune_command  `kubus image prune`: its decisions, and their execution
workloads                  finds and restarts the workloads that run an earlier build
"""
