"""Lets one OpenTelemetry trace span a job's producer, its worker, and the jobs that it chains.

Copy this file into your application, and call trace_tasks(app) where you create your synaxis.Tasks. It needs the
package opentelemetry-api, and uses whichever SDK and exporter you have configured.
"""
from collections.abc import Iterator

from opentelemetry import context, propagate, trace

import synaxis


def trace_tasks(app: synaxis.Tasks) -> None:
    tracer = trace.get_tracer('synaxis.tasks')

    def attributes(queue: str) -> dict[str, str]:
        return {'messaging.system': 'synaxis', 'messaging.destination.name': queue}

    @app.around_enqueue
    def send(call: synaxis.Call) -> Iterator[None]:
        with tracer.start_as_current_span(f'send {call.task}', kind=trace.SpanKind.PRODUCER, attributes=attributes(call.queue)):
            propagate.inject(call.headers)
            yield

    @app.around_run
    def process(job: synaxis.RunningJob) -> Iterator[None]:
        # Attaching the producer's context gives its baggage to the task, and to the jobs that this enqueues.
        token = context.attach(propagate.extract(job.headers))
        try:
            # The span records the task's exception, if any.
            with tracer.start_as_current_span(f'process {job.task}', kind=trace.SpanKind.CONSUMER,
                                              attributes={**attributes(job.queue), 'messaging.message.id': job.id}):
                yield
        finally:
            context.detach(token)
