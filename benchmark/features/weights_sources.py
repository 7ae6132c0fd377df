"""The table of the networks whose weights need a download, with where those weights come from.

A network may have an alternative, a second variant that the user chooses by giving its repository as the path. Only the
trunk of LPIPS has one: `--weights lpips_trunk=timm/vgg16.tv_in1k` replaces AlexNet by VGG-16.
"""

from dataclasses import dataclass

TORCH_HUB_URL = "https://download.pytorch.org/models/"


@dataclass(frozen=True)
class WeightsSource:
    """One network and its default weights.

    name           the network's title in error messages, such as "DINOv3"; not its key in SOURCES
    what           the title of the variant that these weights are, such as "DINOv3 ViT-L/16"
    network        its class, as MODULE:CLASS in this folder
    size           the size of the download, in words
    required       whether it measures one of the paper's metrics, so that bad weights or an error in it end a run
    accepted       the files that can be used, in words
    torch_file     the name of the weights on torch's server and in torch hub's cache
    url            the address of weights that come from another server
    repositories   the Hugging Face repositories that have the weights; only the first is ever downloaded
    whole          whether the network needs all files of its repository
    licence        the licence that a download accepts, if it restricts the use
    alternative    another variant on the hub, which is used only if `--weights` names its repository
    drawback       how an alternative falls short of the default, in words
    """

    name: str
    what: str
    network: str
    accepted: str
    torch_file: str | None = None
    url: str | None = None
    repositories: tuple[str, ...] = ()
    whole: bool = False
    size: str = "size unknown"
    required: bool = False
    licence: str = ""
    alternative: WeightsSource | None = None
    drawback: str = ""

    @property
    def with_size(self) -> str:
        """The variant's name and the size of its download, such as "VGG-16 (553 MB)"."""
        return f"{self.what} ({self.size})"

    @property
    def address(self) -> str | None:
        """The URL of the weights; None if they come from the Hugging Face hub."""
        return TORCH_HUB_URL + self.torch_file if self.torch_file else self.url


VGG_REPOSITORY = "timm/vgg16.tv_in1k"
LPIPS_TRUNK_FILES = f"torchvision's alexnet-owt-7be5be79.pth, or {VGG_REPOSITORY} for LPIPS on VGG-16"
#: The trunk that each published file of torchvision's ImageNet weights holds, by the start of the file's sha256. VGG-16
#: has two entries, because both torchvision and timm publish it.
RELEASED_TRUNKS = {"7be5be79": "alex", "397923af": "vgg", "57b02691": "vgg"}
VGG = WeightsSource(
    name="LPIPS trunk",
    what="VGG-16",
    network="lpips:Lpips",
    accepted=LPIPS_TRUNK_FILES,
    repositories=(VGG_REPOSITORY,),
    size="553 MB",
    required=True,
    drawback="is less sensitive to a loss of diversity",
)

#: Every network whose weights need a download, by the name that `--weights` uses.
SOURCES = {
    "raft": WeightsSource(
        name="RAFT-large",
        what="RAFT-large",
        network="raft:Raft",
        accepted="torchvision's raft_large_C_T_V1-22a6c225.pth or VBench's raft-things.pth",
        torch_file="raft_large_C_T_V1-22a6c225.pth",
        size="21 MB",
        required=True,
    ),
    "dinov3": WeightsSource(
        name="DINOv3",
        what="DINOv3 ViT-L/16",
        network="dino:Dinov3",
        accepted="a ViT-S, B or L of DINOv3 as timm, transformers or Meta save it, file or folder",
        repositories=("timm/vit_large_patch16_dinov3.lvd1689m", "facebook/dinov3-vitl16-pretrain-lvd1689m"),
        size="1.2 GB",
        licence="Meta's DINOv3 License",
        required=True,
    ),
    "dinov2": WeightsSource(
        name="DINOv2",
        what="DINOv2 ViT-S/14",
        network="dino:Dinov2",
        accepted="model.safetensors of facebook/dinov2-small, file or folder",
        repositories=("facebook/dinov2-small",),
        size="88 MB",
    ),
    "lpips_trunk": WeightsSource(
        name="LPIPS trunk",
        what="AlexNet",
        network="lpips:Lpips",
        accepted=LPIPS_TRUNK_FILES,
        torch_file="alexnet-owt-7be5be79.pth",
        size="244 MB",
        required=True,
        alternative=VGG,
    ),
    "qwen_vl": WeightsSource(
        name="Qwen-VL",
        what="Qwen2.5-VL-7B",
        network="qwen_vl:QwenVL",
        accepted="the folder of Qwen2.5-VL-7B-Instruct or Qwen3-VL-4B-Instruct, with all its files",
        repositories=("Qwen/Qwen2.5-VL-7B-Instruct", "Qwen/Qwen3-VL-4B-Instruct"),
        whole=True,
        size="17 GB",
    ),
    "musiq": WeightsSource(
        name="MUSIQ",
        what="MUSIQ",
        network="musiq:Musiq",
        accepted="google-research's spaq_ckpt.npz",
        url="https://storage.googleapis.com/gresearch/musiq/spaq_ckpt.npz",
        size="163 MB",
    ),
}
