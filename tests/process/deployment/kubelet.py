"""Stands in for the scheduler and the kubelet: it runs the pods of an API server as processes of this machine.

A container gets the command, environment, user, volumes, readiness probe and preStop hook of its spec, in a chroot with its own mounts.
An image is this machine's /usr together with one synaxis binary. Each pod has a new loopback address, and /etc/hosts stands in for DNS.
"""
import base64
import contextlib
import http.client
import itertools
import os
import pathlib
import re
import shlex
import shutil
import subprocess
import threading
import time
import traceback

PODS = '/api/v1/namespaces/default/pods'
# These are the ENTRYPOINT and the CMD of the Dockerfile.
ENTRYPOINT, CMD = ['synaxis'], ['server']
POLL_SECONDS, RESTART_SECONDS = 0.25, 3


class Kubelet:
    """Runs every pod of the namespace `default` until close()."""

    def __init__(self, api, base, images):
        """`api` is a ControlPlane, and `images` maps the names of the images that can be pulled to their binaries."""
        self.api, self.base, self.images = api, pathlib.Path(base), set(images)
        self.root = self.base / 'root'
        self.pods = {}  # It maps each uid to its Pod, also after the pod's deletion.
        self.broken = set()  # The containers of the pods with these names cannot start, as on a faulty machine.
        self.unprobed = set()  # The pods with these names keep their readiness, as between two probes.
        self.machines = {}  # It maps the names of pods to their Nodes. All other pods run on the Node `test`.
        self.stopped = []  # These are the names of the StatefulSets' pods that were deleted, in order.
        self.failure = None
        self.closing = threading.Event()
        self.addresses = (f'127.1.{number // 250}.{number % 250 + 1}' for number in itertools.count())
        self._create_root(images)
        self.thread = threading.Thread(target=self.guard, args=(self._watch,), daemon=True)
        self.thread.start()

    def _create_root(self, images):
        for name in ('usr', 'dev', 'proc', 'etc', 'image'):
            (self.root / name).mkdir(parents=True)
        for name in ('bin', 'sbin', 'lib', 'lib64'):
            (self.root / name).symlink_to(f'usr/{name}')
        (self.root / 'etc/nsswitch.conf').write_text('hosts: files\n')
        for name, binary in images.items():
            (self.base / 'images' / name).mkdir(parents=True)
            shutil.copy(binary, self.base / 'images' / name / 'synaxis')

    def guard(self, work):
        """Runs the work of a thread, and keeps its exception for the test."""
        try:
            work()
        except Exception:
            self.failure = traceback.format_exc()

    def _watch(self):
        while not self.closing.wait(POLL_SECONDS):
            listed = {item['metadata']['uid']: item for item in self.api.call('GET', PODS)['items']}
            for uid, item in listed.items():
                if uid not in self.pods:
                    self.pods = {**self.pods, uid: Pod(self, item)}
                    self._write_hosts()
                    self.pods[uid].thread.start()
            for uid, pod in self.pods.items():
                if not pod.deleted.is_set() and (uid not in listed or 'deletionTimestamp' in listed[uid]['metadata']):
                    self.stopped += [pod.name] if 'subdomain' in pod.spec else []
                    pod.deleted.set()

    def _write_hosts(self):
        names = {f"{pod.name}.{pod.spec['subdomain']}": pod.address for pod in self.pods.values() if 'subdomain' in pod.spec}
        (self.root / 'etc/hosts.new').write_text(''.join(f'{address} {name}\n' for name, address in names.items()))
        (self.root / 'etc/hosts.new').rename(self.root / 'etc/hosts')

    def pod(self, prefix):
        """Returns the newest pod whose name starts with `prefix`, or None."""
        assert not self.failure, self.failure
        return next((pod for pod in reversed(self.pods.values()) if pod.name.startswith(prefix)), None)

    def close(self):
        self.closing.set()
        self.thread.join()
        for pod in self.pods.values():
            pod.deleted.set()
            pod.kill()
        for pod in self.pods.values():
            pod.thread.join()


class Pod:
    """One pod, which has one container."""

    def __init__(self, kubelet, item):
        self.kubelet, self.api, self.spec = kubelet, kubelet.api, item['spec']
        self.name, self.uid = item['metadata']['name'], item['metadata']['uid']
        [self.container] = self.spec['containers']
        self.machine = kubelet.machines.get(self.name, 'test')
        self.address = next(kubelet.addresses)
        self.directory = kubelet.base / 'pods' / self.uid
        self.directory.mkdir(parents=True)
        (self.directory / 'log').touch()
        self.process, self.mounts, self.env, self.reported, self.ready = None, None, None, None, False
        self.deleted = threading.Event()
        self.thread = threading.Thread(target=kubelet.guard, args=(self._live,), daemon=True)

    def log(self):
        return (self.directory / 'log').read_text(errors='replace')

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()

    def execute(self, *command):
        """Runs a command in the container, like `kubectl exec`."""
        return subprocess.run(self._enter(command), env=self.env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)

    def _secret(self, name):
        return {key: base64.b64decode(value) for key, value in self.api.call('GET', f'/api/v1/namespaces/default/secrets/{name}')['data'].items()}

    def _field(self, path):
        """Returns a value of the downward API. The API server may have added labels when the pod was bound."""
        if label := re.fullmatch(r"metadata\.labels\['(.*)'\]", path):
            item = self.api.call('GET', f'{PODS}/{self.name}', allowed=(404,))
            return item['metadata'].get('labels', {}).get(label[1], '')
        return {'metadata.name': self.name, 'metadata.namespace': 'default', 'spec.nodeName': self.machine}[path]

    def _environment(self):
        # The image listens on all addresses of its pod. Here a pod has only one.
        env = {'PATH': '/image:/usr/sbin:/usr/bin', 'SYNAXIS_NODE_HOST': self.address, 'SYNAXIS_DATA_DIR': '/var/lib/synaxis',
               'KUBERNETES_SERVICE_HOST': '127.0.0.1', 'KUBERNETES_SERVICE_PORT': str(self.api.port)}
        for variable in self.container.get('env', []):
            source = variable.get('valueFrom', {})
            if 'secretKeyRef' in source:
                reference = source['secretKeyRef']
                secret = self._secret(reference['name'])
                if reference['key'] in secret or not reference.get('optional'):
                    env[variable['name']] = secret[reference['key']].decode()
            elif source:
                env[variable['name']] = self._field(source['fieldRef']['fieldPath'])
            else:
                env[variable['name']] = re.sub(r'\$\((\w+)\)', lambda found: env.get(found[1], found[0]), variable.get('value', ''))
        return env

    def _volume(self, volume):
        """Creates the directory of a volume, with the owner and the modes that fsGroup gives it."""
        group = self.spec['securityContext']['fsGroup']
        if 'persistentVolumeClaim' in volume:
            claim = self.api.call('GET', f"/api/v1/namespaces/default/persistentvolumeclaims/{volume['persistentVolumeClaim']['claimName']}")
            # Like a storage class with WaitForFirstConsumer, this binds a claim only when a pod uses it.
            self.api.call('PATCH', f"/api/v1/namespaces/default/persistentvolumeclaims/{claim['metadata']['name']}/status", {'status': {'phase': 'Bound'}})
            path = self.kubelet.base / 'claims' / claim['metadata']['uid']
            (path / 'lost+found').mkdir(0o700, parents=True, exist_ok=True)
            os.chown(path, 0, group)
            path.chmod(0o2775)
            return path
        if 'secret' in volume:
            files, mode = self._secret(volume['secret']['secretName']), volume['secret']['defaultMode']
        else:
            assert 'serviceAccountToken' in volume['projected']['sources'][0], volume
            token = self.api.call('POST', f"/api/v1/namespaces/default/serviceaccounts/{self.spec['serviceAccountName']}/token", {'spec': {}})
            files, mode = {'token': token['status']['token'].encode(), 'namespace': b'default', 'ca.crt': self.api.certificate.read_bytes()}, 0o640
        path = self.directory / volume['name']
        (path / '..data').mkdir(parents=True)
        for name, content in files.items():
            (path / '..data' / name).write_bytes(content)
            os.chown(path / '..data' / name, 0, group)
            (path / '..data' / name).chmod(mode)
            (path / name).symlink_to(f'..data/{name}')
        return path

    def _prepare(self):
        volumes = {volume['name']: self._volume(volume) for volume in self.spec['volumes']}
        self.mounts = [('/usr', '/usr', True), ('/dev', '/dev', False), ('/proc', '/proc', False),
                       (self.kubelet.base / 'images' / self.container['image'], '/image', True),
                       *((volumes[mount['name']], mount['mountPath'], mount.get('readOnly')) for mount in self.container['volumeMounts'])]
        for _, target, _ in self.mounts:
            os.makedirs(f'{self.kubelet.root}{target}', exist_ok=True)
        self.env = self._environment()

    def _enter(self, command):
        """Returns the command line that runs `command` in the container. The mounts exist only in the namespace of that process."""
        root, security = self.kubelet.root, self.spec['securityContext']
        lines = [shlex.join(['mount', '--rbind', *(['-r'] if read_only else []), str(source), f'{root}{target}']) for source, target, read_only in self.mounts]
        lines.append(f"exec chroot --userspec={security['runAsUser']}:{security['runAsGroup']} --groups={security['fsGroup']} {root} \"$@\"")
        return ['unshare', '--mount', '--propagation', 'private', 'sh', '-ec', '\n'.join(lines), 'sh', *command]

    def _start(self):
        words = self.container.get('command', ENTRYPOINT) + self.container.get('args', [] if 'command' in self.container else CMD)
        # Kubernetes replaces $(NAME) with the value of a variable, and $$ with $.
        words = [re.sub(r'\$\$|\$\((\w+)\)', lambda found: self.env.get(found[1], found[0]) if found[1] else '$', word) for word in words]
        with open(self.directory / 'log', 'ab') as log:
            self.process = subprocess.Popen(self._enter(words), env=self.env, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def _probe(self):
        if 'readinessProbe' not in self.container:
            return True
        probe = self.container['readinessProbe']
        port = next(port['containerPort'] for port in self.container['ports'] if port['name'] == probe['httpGet']['port'])
        with contextlib.closing(http.client.HTTPConnection(self.address, port, timeout=probe['timeoutSeconds'])) as connection:
            with contextlib.suppress(OSError, http.client.HTTPException):
                connection.request('GET', probe['httpGet']['path'])
                return connection.getresponse().status == 200
        return False

    def _report(self, phase, state, ready=False):
        if (phase, state, ready) == self.reported:
            return
        condition = {'type': 'Ready', 'status': str(ready), 'lastTransitionTime': time.strftime('%Y-%m-%dT%H:%M:%SZ', time.gmtime())}
        container = {'name': self.container['name'], 'image': self.container['image'], 'ready': ready, 'state': state}
        changes = {'phase': phase, 'conditions': [condition], 'containerStatuses': [container]}
        self.api.call('PATCH', f'{PODS}/{self.name}/status', {'metadata': {'uid': self.uid}, 'status': changes}, allowed=(404, 409, 422))
        self.reported, self.ready = (phase, state, ready), ready

    def _follow(self):
        """Reports the container's readiness until it exits or the pod is deleted."""
        failures = 0
        while self.process.poll() is None and not self.deleted.wait(POLL_SECONDS):
            failures = 0 if self._probe() else failures + 1
            if self.name not in self.kubelet.unprobed:
                self._report('Running', {'running': {}}, failures == 0 or (self.ready and failures < self.container['readinessProbe']['failureThreshold']))

    def _run(self):
        while not self.deleted.is_set():
            if self.container['image'] not in self.kubelet.images or self.name in self.kubelet.broken:
                self._report('Running' if self.process else 'Pending', {'waiting': {'reason': 'CannotStart'}})
                self.deleted.wait(POLL_SECONDS)
                continue
            if not self.mounts:
                self._prepare()
            self._start()
            self._follow()
            if self.process.poll() is None or self.spec['restartPolicy'] == 'Never':
                return
            self._report('Running', {'waiting': {'reason': 'CrashLoopBackOff'}})
            self.deleted.wait(RESTART_SECONDS)

    def _live(self):
        binding = {'metadata': {'name': self.name, 'uid': self.uid}, 'target': {'kind': 'Node', 'name': self.machine}}
        self.api.call('POST', f'{PODS}/{self.name}/binding', binding, allowed=(404, 409))
        self._run()
        if self.kubelet.closing.is_set():
            self.kill()
            return
        if self.process and self.process.poll() is None:
            if 'lifecycle' in self.container:
                self.execute(*self.container['lifecycle']['preStop']['exec']['command'])
            self.process.terminate()
            with contextlib.suppress(subprocess.TimeoutExpired):
                self.process.wait(self.spec['terminationGracePeriodSeconds'])
            self.kill()
        code = self.process.returncode if self.process else 1
        self._report('Failed' if code else 'Succeeded', {'terminated': {'exitCode': code if code >= 0 else 128 - code}})
        self.deleted.wait()
        self.api.call('DELETE', f'{PODS}/{self.name}', {'gracePeriodSeconds': 0, 'preconditions': {'uid': self.uid}}, allowed=(404, 409))
