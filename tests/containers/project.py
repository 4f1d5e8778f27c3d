"""Runs Docker and Compose for the tests in this directory."""
import functools
import json
import subprocess


@functools.cache
def compose_program():
    """Returns the command for Compose 2 or later if that is installed, and otherwise for docker-compose."""
    has_plugin = subprocess.run(['docker', 'compose', 'version'], capture_output=True, check=False).returncode == 0
    return ('docker', 'compose') if has_plugin else ('docker-compose',)


class Project:
    """A Compose project: the directory and the environment in which its commands run."""

    def __init__(self, directory, env, env_file):
        self.directory, self.env, self.env_file = directory, env, env_file

    def run(self, *words, env=None, **options):
        """Runs a command and returns its output. A non-zero exit code fails the test and shows the output."""
        done = subprocess.run(words, cwd=self.directory, env=env or self.env, capture_output=True, text=True, errors='replace', check=False, **options)
        assert done.returncode == 0, f"{' '.join(words)}: exit code {done.returncode}\n{done.stdout[-2000:]}{done.stderr[-3000:]}"
        return done.stdout.strip()

    def compose(self, *words, env_file=None, **options):
        return self.run(*compose_program(), '--env-file', env_file or self.env_file, *words, stdin=subprocess.DEVNULL, **options)

    def expect_refusal(self, text, *words, **options):
        """Checks that a Compose command fails, and that its output contains `text`."""
        try:
            self.compose(*words, **options)
        except AssertionError as error:
            assert text in str(error).split('\n', 1)[1], error
        else:
            raise AssertionError(f"{' '.join(words)} succeeded")

    def container(self, service):
        return self.run('docker', 'ps', '-aq', '--filter', f"label=com.docker.compose.project={self.env['COMPOSE_PROJECT_NAME']}",
                        '--filter', f'label=com.docker.compose.service={service}')

    def inspect(self, service):
        return json.loads(self.run('docker', 'inspect', self.container(service)))[0]

    def health(self, service):
        state = self.inspect(service)['State']
        return state['Health']['Status'] if state['Running'] else state['Status']
