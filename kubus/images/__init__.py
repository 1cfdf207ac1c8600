"""Build an image from a directory and its Dockerfile, with only containerd and the node's OCI runtime.

build_command              the entry point: from a build context to an archive
dockerfile                 finds and parses the Dockerfile, and divides it into stages
instructions, triggers     validate instructions and ONBUILD triggers
builder                    builds the required stages in order
steps                      executes the instructions of one stage
context                    the build context and its ignore file
copy_instruction, sources  COPY and ADD, and the selection of their source files
downloads, permissions     URLs in ADD; USER, --chown and --chmod
bases                      exports base images from a node, and pulls them if necessary
logins                     finds the credentials of `docker login`
image, files, layers       an image under construction, its file tree and its layers
archive_writer             writes layers and the final archive
runner, container          execute RUN in a container
snapshots                  prepares the root file system of that container
mounts, runtime_mounts     parse and prepare `RUN --mount`
build_secrets              reads and provides `--secret`
cache                      stores the layers of RUN for later builds
stale_builds               cleans up after killed builds
watch                      waits for edits, for `--watch`
image_commands             `kubus image import`, `list` and `remove`
prune_plan, prune_command  `kubus image prune`: its decisions, and their execution
workloads                  finds and restarts the workloads that run an earlier build
"""
