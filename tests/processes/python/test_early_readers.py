"""Under `pytest.main()`, `--kubus` refuses only a plugin that has used a setting which Kubus would change."""

from types import ModuleType, SimpleNamespace

import pytest

from kubus.testing.early_readers import find_reading_plugin


@pytest.mark.parametrize(
    ("expression", "is_refused"),
    [
        ('os.environ.get("HELM_BINARY", "helm")', False),
        ('os.getenv("K8S_TIMEOUT")', False),
        ('os.environ["KUBERNETES_VERSION"]', False),
        ('os.environ["KUBECONFIG"]', True),
        ('os.getenv("HELM_KUBECONTEXT")', True),
        ('os.getenv("K8S_AUTH_HOST")', True),
        ('os.getenv("K8S_FILE", os.getenv("KUBECONFIG"))', True),
        ('os.getenv("K8S_FILE", "~/.kube/config")', True),
        ('os.getenv("K8S_" + name)', True),
        ("config.load_kube_config()", True),
    ],
)
def test_only_the_settings_of_a_cluster_count(tmp_path, expression, is_refused):
    assert reading_plugin(tmp_path, f"VALUE = connect({expression})") == ("early" if is_refused else "")


@pytest.mark.parametrize(
    ("text", "is_refused"),
    [
        ('PATH = os.environ["KUBECONFIG"]\ndef fixture(): return connect(PATH)', False),
        ('PATH: str = os.getenv("KUBECONFIG", os.path.expanduser("~/.kube/config"))', False),
        ('def pytest_addoption(parser): parser.addoption("--file", default=os.environ.get("KUBECONFIG"))', False),
        ('PATH = getenv("KUBECONFIG")\ndef pytest_addoption(parser): parser.addoption("--file", default=PATH)', False),
        ('PATH = os.environ["KUBECONFIG"]\nCLIENT = connect(PATH)', True),
        ('PATH = os.environ["KUBECONFIG"]\nPATHS = [os.getenv("OTHER", PATH)]', True),
        ('PATH = getenv("KUBECONFIG")\ndef a(): return b()\ndef b(): return connect(PATH)\nCLIENT = a()', True),
        ('PATH = getenv("KUBECONFIG")\nclass A:\n def __init__(self): connect(PATH)\nCLIENT = A()', True),
        ('PATH = getenv("KUBECONFIG")\nmake = lambda: connect(PATH)\nCLIENT = make()', True),
        ('PATH = getenv("KUBECONFIG")\ndef client(path=PATH): return connect(path)', True),
        ('PATH = getenv("KUBECONFIG")\n@fixture(params=[PATH])\ndef client(request): pass', True),
        ('def pytest_addoption(parser): parser.addoption("--file", type=load, default=getenv("KUBECONFIG"))', True),
        ('PATHS = os.environ["KUBECONFIG"].split(":")', True),
        ('PATH = os.getenv("KUBECONFIG", "admin.conf")', True),
        ('CONTEXT = os.getenv("HELM_KUBECONTEXT")', True),
        ('class Settings: path = os.getenv("KUBECONFIG")', True),
        ('def pytest_addoption(parser): parser.addini("file", "", default=os.getenv("KUBECONFIG"))', True),
    ],
)
def test_a_path_that_is_stored_where_it_can_be_replaced_is_no_use(tmp_path, text, is_refused):
    assert reading_plugin(tmp_path, text) == ("early" if is_refused else "")


def reading_plugin(directory, text):
    source = directory / "early.py"
    source.write_text(text)
    plugin = ModuleType("early")
    plugin.__file__ = str(source)
    config = SimpleNamespace(pluginmanager=SimpleNamespace(get_plugins=lambda: [plugin]))
    return find_reading_plugin(config)
