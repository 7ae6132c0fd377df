"""Version 0.2.0, docs/new-family.md: a family of one's own, with the methods that the page asks for. It serves the
built-in teacher's pipeline, and is sampled and distilled."""

from pathlib import Path

from pdmd.config import Config
from pdmd.run import Run
from pdmd.sample import load_model
from pdmd.teachers.families import FAMILIES
from pdmd.teachers.model_files import Settings
from pdmd.teachers.pipeline import PipelineTeacher
from pdmd.teachers.wan import Wan
from pdmd.train import prepare, train


class Plain(PipelineTeacher):
    family = "plain"
    pipeline_class = Wan.pipeline_class
    text_width = "text_dim"
    adapted_layers = r"blocks\.\d+\.attn1\.to_[qv]"

    @staticmethod
    def defaults(pipeline):
        return Settings(domain="open", frames=5, fps=8, height=64, width=64, guidance=2.0, steps=2)

    @staticmethod
    def latent(vae, settings):
        return vae["z_dim"], (settings.frames + 3) // 4, settings.height // 8, settings.width // 8

    def denormalised(self, x):
        return x

    def embed(self, prompts):
        embeds, _ = self.pipeline.encode_prompt(list(prompts), do_classifier_free_guidance=False, max_sequence_length=8)
        return [{"embeds": rows.float()} for rows in embeds]

    def velocity(self, net, x, t, cond):
        return self.run(net, x, 1000 * t, cond.embeds)


FAMILIES["WanPipeline"] = Plain
model = load_model("sprites", steps=2)
assert isinstance(model.teacher, Plain)
shape = model.generate(["a green circle"], seeds=[1]).shape
assert shape == (1, model.frames, 64, 64, 3)

adapters = {"student": "lora", "fake": "lora", "student_rank": 2, "fake_rank": 2, "embeddings": "embeddings"}
config = Config(method="dmd", generator_steps=1, fits=1, batch=2, prompt_count=2, probe_every=0, **adapters)
student = train(Run.create(Path("run"), config), prepare(config, say=print), False, lambda *row: None, print)
assert load_model(str(student)).generate(["a green circle"], seeds=[1]).shape == shape
