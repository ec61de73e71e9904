"""Says what is guarded: a stack with `fail_on`, and what its removal has kept of it."""

from swarmpy.core.model.volumes import describe
from swarmpy.pb.effects_pb2 import EFFECT_KIND_DELETES_DATA, Effect, EffectKind
from swarmpy.pb.objects_pb2 import Stack, Volume


def is_guarded(stack: Stack) -> bool:
    return bool(stack.fail_on) or stack.was_guarded


def effect_on(
    kind: EffectKind.ValueType, subject: str, stack: Stack | None, *, implied: bool = False
) -> Effect:
    """Return an effect on something that belongs to `stack`, or to none."""
    effect = Effect(kind=kind, subject=subject, implied=implied)
    if stack is not None:
        effect.stack, effect.guarded = stack.name, is_guarded(stack)
    return effect


def effect_on_data(
    volume: Volume, stack: Stack | None, subject: str = "", *, implied: bool = False
) -> Effect:
    """Return the deletion of a volume, or of the part of its data that `subject` names.

    `stack` is the volume's, and None if that was removed.
    """
    subject = subject or f"the data of {describe(volume)}"
    effect = effect_on(EFFECT_KIND_DELETES_DATA, subject, stack, implied=implied)
    if stack is None:
        effect.stack, effect.guarded = volume.origin_stack, volume.was_guarded
    return effect


def effect_on_overwritten(volume: Volume, stack: Stack | None) -> Effect:
    effect = effect_on_data(volume, stack, f"the current data of {describe(volume)}")
    effect.is_restore = True
    return effect
