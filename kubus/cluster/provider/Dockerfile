# The image of the nodes of `kubus up --provider docker`. node_image.py writes the build context.
# Another base image must be Debian 13 or newer with python3.14. It can bring its own package mirror, pip index and CAs.
ARG BASE_IMAGE=python:3.14-slim-trixie
FROM $BASE_IMAGE

# Each node has its own /usr/local, which would hide Python. The base image has no bytecode, and actors cannot write it.
ENV PATH=/opt/kubus/bin:$PATH:/opt/kubus/python/bin LANG=C.UTF-8
RUN if [ -e /usr/local/bin/python3.14 ]; then \
        mkdir -p /opt/kubus/python && cd /usr/local && mv bin lib /opt/kubus/python && mkdir bin lib && ldconfig \
        && python3.14 -m compileall -q -j 0 -x /site-packages/ /opt/kubus/python/lib/python3.14; \
    elif ! command -v python3.14; then \
        echo "The base image has no python3.14. Build yours from python:3.14-slim-trixie." >&2 && exit 1; \
    fi

ARG PACKAGES
RUN apt-get update \
    && DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends $PACKAGES \
    && apt-get clean

# Only pip trusts the host's CAs here. A node gets those of its own host when it starts.
COPY requirements.txt build-ca.crt /opt/
# A node sees the programs in /usr/bin, and `kubus shell --node` offers kubectl.
RUN if [ -s /opt/build-ca.crt ]; then \
        cat /etc/ssl/certs/ca-certificates.crt >>/opt/build-ca.crt && export PIP_CERT="${PIP_CERT:-/opt/build-ca.crt}"; \
    fi \
    && python3.14 -m venv /opt/kubus && /opt/kubus/bin/pip install --no-cache-dir --requirement /opt/requirements.txt \
    && rm /opt/build-ca.crt && ln --force /opt/kubus/bin/kubectl /usr/bin/kubectl
# The container's /tmp is the node's, so Kubus keeps its own temporary files elsewhere. containerd ignores this variable.
ENV TEMP=/var/tmp

# Only these last layers differ between two releases with the same dependencies.
# A node cannot write to the directories that the image has in /usr, and hostPath volumes often name /usr/src.
COPY kubus /opt/kubus/src/kubus
RUN echo /opt/kubus/src >"$(python -c 'import site; print(site.getsitepackages()[0])')/kubus.pth" \
    && printf '#!/opt/kubus/bin/python\nfrom kubus.cli.main import main\nmain()\n' >/opt/kubus/bin/kubus \
    && cp /opt/kubus/src/kubus/cluster/provider/kubus-node.sh /opt/kubus/bin/kubus-node \
    && chmod 755 /opt/kubus/bin/kubus /opt/kubus/bin/kubus-node \
    && python -m compileall -q -j 0 /opt/kubus/src \
    && { [ ! -d /usr/src ] || rmdir --ignore-fail-on-non-empty /usr/src; }

ENTRYPOINT ["tini", "--", "kubus-node", "boot"]
